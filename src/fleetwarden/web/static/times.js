// Times in the reader's zone, named. The server writes them in UTC.
const clockTime = (() => {
  const time = { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23", timeZoneName: "short" };
  const today = new Intl.DateTimeFormat("en", time);
  const otherDay = new Intl.DateTimeFormat("en", { ...time, month: "short", day: "numeric" });
  const otherYear = new Intl.DateTimeFormat("en", { ...time, year: "numeric", month: "short", day: "numeric" });
  return (at, now = new Date()) =>
    (at.toDateString() === now.toDateString() ? today : at.getFullYear() === now.getFullYear() ? otherDay : otherYear).format(at);
})();

function localiseTimes(root) {
  for (const time of root.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    if (!isNaN(at)) time["clock" in time.dataset ? "textContent" : "title"] = clockTime(at);
  }
  for (const zone of root.querySelectorAll("[data-zone]")) zone.textContent = Intl.DateTimeFormat().resolvedOptions().timeZone;
}
