// watch calls onEvent for each event of a workflow. It resolves with the final event.
function watch(id, onEvent) {
  const query = "?id=" + encodeURIComponent(id);
  const calls = new Map(); // the last status of each activity call, and of each run
  const tasks = new Map(); // the last status of each task
  let final; // the workflow's final event
  return new Promise(function connect(resolve, reject) {
    const source = new EventSource("/live/events" + query);
    source.onmessage = (message) => {
      const event = JSON.parse(message.data);
      const call = `${event.run_id}/${event.call}/${event.task_id}`;
      if (isLate(event, calls.get(call))) return;
      const endsShownTask = event.final && event.task_id && event.run_id === tasks.get(event.task_id)?.run_id;
      if (event.earlier_run && !endsShownTask) return;
      if (final && (!event.task_id || event.run_id !== final.run_id)) return;
      if (event.kind === "status") calls.set(call, { ...event }); // a copy, because onEvent may change the event
      if (event.kind === "status" && event.task_id) tasks.set(event.task_id, { ...event });
      if (!event.final || event.task_id) return onEvent(event);
      final = event;
      if (event.origin) setTimeout(end, 500); // a status source reports a workflow before its tasks
      else end();
    };
    function end() {
      source.close(); // the stream outlives the workflow
      for (const task of tasks.values()) {
        if (["SUCCESS", "FAILED", "TIMED_OUT", "CANCELED"].includes(task.status)) continue;
        const ofEarlierRun = task.run_id && final.run_id && task.run_id !== final.run_id;
        onEvent({ ...final, task_id: task.task_id, status: ofEarlierRun ? "UNKNOWN" : "CANCELED" });
      }
      onEvent(final);
      resolve(final);
    }
    source.onerror = async () => {
      // The browser reconnects by itself, except after an error response. EventSource hides the status of that response.
      if (source.readyState !== EventSource.CLOSED) return;
      const response = await fetch("/live/workflow" + query).catch(() => null);
      if ([400, 401, 403].includes(response?.status)) reject(new Error("cannot watch " + id));
      else setTimeout(connect, 2000 + 2000 * Math.random(), resolve, reject);
    };
  });
}

// isLate reports whether an event precedes the last status of its call. They can come from different processes.
function isLate(event, last) {
  return last && (last.final && last.call && !event.final || event.status === "PENDING" && !event.attempt);
}
