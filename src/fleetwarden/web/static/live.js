// Live updates: reload the page's content on each server-sent event.
const livePage = (() => {
  const STALE_MS = 15000;
  const TIMEOUT_MS = 30000;
  const live = document.getElementById("live");
  let updatedAt = Date.now();
  let edition = 0; // rises when the person changes the page, so that an older response is dropped
  let events, loading, again;

  // Fetch a page of the console. The result is null if the plane does not answer.
  async function load(address, options = {}) {
    try {
      const response = await fetch(address, {
        headers: { Accept: "text/html" },
        signal: AbortSignal.timeout(TIMEOUT_MS),
        ...options,
      });
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      if (!page.querySelector("#live, #door")) return null; // a proxy's own error page
      localiseTimes(page);
      return { page, status: response.status, address: response.url, live: page.getElementById("live") };
    } catch {
      return null;
    }
  }

  function updated() {
    updatedAt = Date.now();
    document.getElementById("offline").hidden = true;
    document.dispatchEvent(new Event("updated"));
  }

  async function refresh() {
    again = loading;
    if (loading) return;
    loading = true;
    const asked = edition;
    const address = new URL(location.href);
    document.dispatchEvent(new CustomEvent("fetching", { detail: address }));
    const fresh = await load(address);
    loading = false;
    if (fresh && fresh.status < 500 && asked === edition) {
      if (!fresh.live || fresh.status >= 400) return location.reload(); // the session has ended, or the service is gone
      document.dispatchEvent(new CustomEvent("fetched", { detail: fresh.live }));
      steadyPage.merge(live, fresh.live);
      updated();
    }
    if (again) refresh();
  }

  // Show a page that the person has asked for, in place of this one.
  function show(fresh, { keepTyped = false } = {}) {
    edition++;
    steadyPage.replace(live, fresh.live, keepTyped);
    history.replaceState(null, "", fresh.address);
    updated();
    if (!events) connect();
  }

  // Show a page that has other scripts, or none.
  function leaveFor(fresh) {
    edition++;
    events?.close();
    delete live.dataset.events;
    document.body.replaceChildren(...fresh.page.body.children);
  }

  function connect() {
    events?.close();
    events = null;
    if (document.hidden || !live.dataset.events) return; // browsers allow few connections per host
    events = new EventSource(live.dataset.events);
    events.onmessage = refresh;
  }

  document.addEventListener("visibilitychange", () => {
    updatedAt = Date.now();
    connect();
    if (events) refresh();
  });
  setInterval(() => {
    if (!live.isConnected || document.hidden) return;
    if (live.dataset.events) document.getElementById("offline").hidden = Date.now() - updatedAt < STALE_MS;
    if (events?.readyState === EventSource.CLOSED) connect();
    const isFollowing = document.querySelector("#progress .busy"); // an observation is no event
    if (isFollowing || (live.dataset.events && Date.now() - updatedAt > STALE_MS / 3)) refresh();
  }, 1500);
  localiseTimes(document);
  connect();
  return { load, show, leaveFor, element: live };
})();
