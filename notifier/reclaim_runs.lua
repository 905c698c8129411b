-- Functions on the runs of a log. reclaim_inspect.lua and reclaim_prune.lua include this file.

-- Returns the runs as {id, began}, the newest first. began is the id of the run's first event, and fields are those
-- of the hash details.
local function list_runs(details, fields)
	local runs = {}
	for _, field in ipairs(fields) do
		if string.sub(field, 1, 2) == 'r:' and field ~= 'r:' then
			runs[#runs + 1] = {id = string.sub(field, 3), began = tonumber(redis.call('HGET', details, field)) or 0}
		end
	end
	table.sort(runs, function(a, b) return a.began > b.began end)
	return runs
end

-- Returns the task key in a field of the details, if the field has a status or progress of a run before the kept_runs
-- newest. A task without a run id belongs to the newest run. storedLog.dropEarlierRuns has the same rule.
local function earlier_task(field, runs, kept_runs)
	local task = #runs > kept_runs and string.match(field, '^[%dp]+:([^/].*)')
	if not task then
		return nil
	end
	for i = 1, kept_runs do
		if string.sub(task, 1, #runs[i].id + 1) == runs[i].id .. '/' then
			return nil
		end
	end
	return task
end

