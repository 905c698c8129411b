// watch(id, onEvent) calls onEvent for each event of a workflow, and resolves with the final one. It reconnects by itself,
// and rejects if the visitor may not read the workflow or is no longer logged in.
//
// Load this file from the handler, as in <script src="/live/watch.js"></script>: it finds the handler by its own address.
var watch = ((scriptURL) => {
  function streamURL(id, lastEventId) {
    const url = new URL("events?id=" + encodeURIComponent(id), scriptURL);
    if (lastEventId) url.searchParams.set("after", lastEventId);
    url.username = url.password = ""; // fetch rejects a URL with a login, and the browser remembers it anyway
    return url.href;
  }

  // isDenied repeats a request that has failed, because EventSource hides the response.
  async function isDenied(url) {
    const response = await fetch(url, { redirect: "manual" }).catch(() => null);
    if (!response) return false;
    response.body?.cancel();
    const isLoginForm = response.ok && !response.headers.get("Content-Type")?.startsWith("text/event-stream");
    return response.type === "opaqueredirect" || isLoginForm || [400, 401, 403].includes(response.status);
  }

  return (id, onEvent) => new Promise((resolve, reject) => {
    let lastEventId = "";
    (function connect() {
      const url = streamURL(id, lastEventId);
      const source = new EventSource(url);
      source.onmessage = (message) => {
        lastEventId = message.lastEventId || lastEventId;
        const event = JSON.parse(message.data);
        if (event.final && !event.task_id && !event.activity_id && !event.call) {
          source.close(); // the stream outlives the workflow
          resolve({ ...event }); // a copy, because onEvent may change the event
        }
        onEvent(event);
      };
      source.onerror = async () => {
        if (source.readyState !== EventSource.CLOSED) return; // the browser reconnects, except after an error response
        if (await isDenied(url)) reject(new Error("cannot watch " + id));
        else setTimeout(connect, 2000 + 2000 * Math.random());
      };
    })();
  });
})(document.currentScript.src);
