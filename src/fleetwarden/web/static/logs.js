// The log window: new lines are appended, and nothing moves while the person has paused it or scrolled up.
(() => {
  const LINES_MAX = 5000;
  const log = document.getElementById("log");
  const pause = document.getElementById("pause");
  if (!log) return;
  const toEnd = () => (log.scrollTop = log.scrollHeight);
  const isPaused = () => pause.getAttribute("aria-pressed") === "true";
  const textOf = (row) => `${row.querySelector("time")?.dateTime} ${row.lastElementChild.textContent}`;

  function byReplica(parent) {
    const rows = new Map();
    for (const row of parent.children) {
      if (!rows.has(row.dataset.replica)) rows.set(row.dataset.replica, []);
      rows.get(row.dataset.replica).push(row);
    }
    return rows;
  }

  // The number of fresh lines that repeat the end of the shown ones.
  function overlap(shownRows, freshRows) {
    const [shown, fresh] = [shownRows.slice(-freshRows.length).map(textOf), freshRows.map(textOf)];
    for (let count = shown.length; count > 0; count--) {
      if (fresh.slice(0, count).every((text, index) => text === shown[shown.length - count + index])) return count;
    }
    return 0;
  }

  function gapBefore(row) {
    const note = Object.assign(document.createElement("i"), {
      textContent: "Lines may be missing here. Search and download have them.",
    });
    const gap = document.createElement("div");
    gap.append(...[...row.querySelectorAll("b")].map((name) => name.cloneNode(true)), note);
    return gap;
  }

  function append(freshLog) {
    const shown = byReplica(log);
    const [repeated, afterGap] = [new Set(), new Set()];
    for (const [replica, rows] of byReplica(freshLog)) {
      const count = overlap(shown.get(replica) ?? [], rows);
      for (const row of rows.slice(0, count)) repeated.add(row);
      if (!count && shown.has(replica)) afterGap.add(rows[0]);
    }
    const follows = log.scrollHeight - log.scrollTop - log.clientHeight < 24;
    const added = [...freshLog.children].filter((row) => !repeated.has(row));
    log.append(...added.flatMap((row) => (afterGap.has(row) ? [gapBefore(row), row] : [row])));
    while (log.childElementCount > (follows ? LINES_MAX : 4 * LINES_MAX)) log.firstElementChild.remove();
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
  document.addEventListener("fetched", ({ detail }) => {
    const fresh = detail.querySelector("#log");
    if (fresh && !isPaused()) append(fresh);
  });
})();
