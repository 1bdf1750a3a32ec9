// The log window: each live update brings the lines after the last positions. Nothing moves while the person has
// paused the window or scrolled up.
(() => {
  const LINES_MAX = 5000;
  const log = document.getElementById("log");
  const pause = document.getElementById("pause");
  if (!log) return;
  const toEnd = () => (log.scrollTop = log.scrollHeight);
  const isPaused = () => pause.getAttribute("aria-pressed") === "true";
  let after = log.dataset.after;

  // Replicas are read one after the other, so a line may be older than another replica's last ones.
  function insert(row) {
    const order = Number(row.dataset.order);
    const isLater = (other) => other.dataset.replica !== row.dataset.replica && Number(other.dataset.order) > order;
    let previous = log.lastElementChild;
    while (order && previous && isLater(previous)) previous = previous.previousElementSibling;
    if (previous) previous.after(row);
    else log.prepend(row);
  }

  function append(freshLog) {
    const follows = log.scrollHeight - log.scrollTop - log.clientHeight < 24;
    for (const row of log.querySelectorAll("[data-provisional]")) row.remove();
    for (const row of [...freshLog.children]) insert(row);
    after = freshLog.dataset.after;
    for (let extra = log.childElementCount - (follows ? 1 : 4) * LINES_MAX; extra > 0; extra--)
      log.firstElementChild.remove();
    if (follows) toEnd();
  }

  toEnd();
  if (!pause) return;
  pause.hidden = false;
  toEnd();
  pause.addEventListener("click", () => {
    pause.setAttribute("aria-pressed", !isPaused());
    pause.lastElementChild.textContent = isPaused() ? "Paused" : "Pause";
    if (!isPaused()) toEnd();
  });
  let isSequel = false; // whether the update on its way has only the new lines
  document.addEventListener("fetching", ({ detail: address }) => {
    isSequel = !isPaused();
    if (isSequel) address.searchParams.set("after", after);
  });
  document.addEventListener("fetched", ({ detail }) => {
    const fresh = detail.querySelector("#log");
    if (fresh && isSequel && !isPaused()) append(fresh);
  });
})();
