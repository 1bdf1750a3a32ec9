// Live updates: reload the page's content on each server-sent event. Also "Select all".
;(() => {
  const STALE_MS = 15000;
  const TIMEOUT_MS = 10000;
  const live = document.getElementById("live");
  let updatedAt = Date.now();
  let events, loading, again;

  async function refresh() {
    again = loading;
    if (loading) return;
    loading = true;
    const page = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) }).then((response) => response.text()).catch(() => "");
    loading = false;
    const fresh = new DOMParser().parseFromString(page, "text/html").getElementById("live");
    if (fresh) { // otherwise there was an error, or the session has ended
      localiseTimes(fresh);
      mergeSteadily(live, fresh);
      updatedAt = Date.now();
      document.dispatchEvent(new Event("updated"));
    }
    if (again) refresh();
  }

  function connect() {
    events?.close();
    if (document.hidden) return; // browsers allow few connections per host
    events = new EventSource(live.dataset.events);
    events.onmessage = refresh;
  }

  // "Select all" lists the requests of every page as they were when it was ticked. Later ones are not added.
  document.addEventListener("change", ({ target }) => {
    const all = document.querySelector("#select-all input");
    if (target === all) {
      const listed = new Set(all.value.split(" "));
      for (const box of document.querySelectorAll("[form=bulk]:enabled")) box.checked = all.checked && listed.has(box.value);
    } else if (target.matches("[form=bulk]") && all.checked && !target.checked) {
      const left = all.value.split(" ").filter((id) => id && id !== target.value);
      all.value = left.join(" ");
      all.nextElementSibling.textContent = `${left.length} selected`;
    }
  });
  localiseTimes(document);
  if (!live.dataset.events) return;

  document.addEventListener("input", ({ target }) => target.type === "checkbox" || (target.dataset.edited = ""));
  document.addEventListener("visibilitychange", () => {
    connect();
    if (!document.hidden) refresh();
  });
  setInterval(() => {
    document.getElementById("offline").hidden = Date.now() - updatedAt < STALE_MS;
    if (events?.readyState === EventSource.CLOSED) connect();
  }, 2000);
  connect();
})();
