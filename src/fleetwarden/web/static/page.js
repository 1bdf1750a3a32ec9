// Live updates: reload the page's content on each server-sent event, and merge it without disturbing the user.
;(() => {
  const STALE_MS = 15000;
  const live = () => document.getElementById("live");
  let updatedAt = Date.now();
  let events;

  const callbacks = Idiomorph.defaults.callbacks;
  const inUse = "[data-keep], [data-edited], input:focus, input:checked, select:focus";
  callbacks.beforeNodeMorphed = (old, fresh) => !(old.id && old.id === fresh.id && old.matches(inUse));
  callbacks.beforeAttributeUpdated = (name) => name !== "open";

  function connect() {
    events?.close();
    if (document.hidden) return; // browsers allow few connections per host
    events = new EventSource("/page/events");
    events.onmessage = () => htmx.trigger(live(), "refresh");
  }

  document.addEventListener("input", (event) => (event.target.dataset.edited = ""));
  document.addEventListener("htmx:configRequest", (event) => (event.detail.path = location.pathname + location.search));
  document.addEventListener("htmx:beforeSwap", (event) => {
    if (event.detail.serverResponse.includes('<div id="live"')) updatedAt = Date.now();
    else event.detail.shouldSwap = false; // an error, or the session has ended
  });
  document.addEventListener("visibilitychange", () => {
    connect();
    if (!document.hidden) htmx.trigger(live(), "refresh");
  });
  document.addEventListener("click", (event) => {
    if (event.target.id === "select-all") document.querySelectorAll("[form=bulk]").forEach((box) => (box.checked = true));
  });
  setInterval(() => {
    document.getElementById("offline").hidden = Date.now() - updatedAt < STALE_MS;
    if (events?.readyState === EventSource.CLOSED) connect();
  }, 2000);
  connect();
})();
