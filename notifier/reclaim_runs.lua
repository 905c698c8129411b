-- Functions on the runs of a log. reclaim_inspect.lua and reclaim_prune.lua include this file.

-- Returns Event.RunCreated of a status as a text that sorts by time, or nil. A match after the field "time" is ignored,
-- because that part of the body contains the user's data.
local function created_of(body)
	local at = string.find(body, '"run_created":"', 1, true)
	if at and at < (string.find(body, '"time":"', 1, true) or 0) then
		return (string.gsub(string.match(body, ':"([^"]*)"', at), '%D', ''))
	end
end

-- Lists the runs of a log by the same rules as runOrder. fields are the field names of the details hash, and keep is the
-- number of newest runs to keep. It returns three values:
--   the runs as {id, began}, sorted by began in descending order, where began is the id of the run's first event;
--   the newest run by creation time;
--   how many runs at the start of the list must stay so that all runs to keep are among them.
local function list_runs(details, fields, keep)
	local runs, status_fields = {}, {}
	for _, field in ipairs(fields) do
		if string.sub(field, 1, 2) == 'r:' and field ~= 'r:' then
			runs[#runs + 1] = {id = string.sub(field, 3), began = tonumber(redis.call('HGET', details, field)) or 0}
		elseif string.sub(field, -1) == '/' then
			status_fields[string.match(field, '^%d+:(.*)/$') or ''] = field
		end
	end
	table.sort(runs, function(a, b) return a.began > b.began end)

	local latest, newest = '', {} -- newest lists the runs to keep so far, the newest first
	for i = #runs, 1, -1 do
		local field = #runs > 1 and status_fields[runs[i].id]
		local created = field and created_of(redis.call('HGET', details, field)) or latest
		if created > latest then
			latest = created
		end
		local at = 1
		while newest[at] and newest[at].created > created do
			at = at + 1
		end
		table.insert(newest, at, {index = i, created = created})
		newest[keep + 1] = nil
	end

	local kept = 0
	for _, run in ipairs(newest) do
		kept = math.max(kept, run.index)
	end
	return runs, newest[1] and runs[newest[1].index], kept
end

-- Returns the task key in a field of the details, if the field has a status or progress of a run that is not among the first
-- kept_runs. A task without a run id belongs to the newest run. storedLog.dropEarlierRuns has the same rule.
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

