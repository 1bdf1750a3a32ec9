// Times in the reader's zone. The server writes them in UTC, and groups them by day in the zone of this cookie.
const timeZone = Intl.DateTimeFormat().resolvedOptions().timeZone;
document.cookie = `fleetwarden_zone=${encodeURIComponent(timeZone)}; path=/; max-age=31536000; samesite=lax`;

// The forms "time" and "seconds" have no date. The others have one unless it is today, and "exact" adds the seconds.
const clockTime = (() => {
  const formats = new Map();
  return (at, form = "", now = new Date()) => {
    const options = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
    if (["seconds", "exact", "whole"].includes(form)) options.second = "2-digit";
    const isDated =
      form === "whole" || (!["time", "seconds"].includes(form) && at.toDateString() !== now.toDateString());
    if (isDated) Object.assign(options, { month: "short", day: "numeric" });
    if (isDated && at.getFullYear() !== now.getFullYear()) options.year = "numeric";
    if (form === "whole") options.timeZoneName = "short";
    const key = JSON.stringify(options);
    if (!formats.has(key)) formats.set(key, new Intl.DateTimeFormat("en", options));
    return formats.get(key).format(at);
  };
})();

function localiseTimes(root) {
  for (const time of root.querySelectorAll("time")) {
    const at = new Date(time.dateTime);
    if (isNaN(at)) continue;
    time.title = clockTime(at, "whole");
    if ("clock" in time.dataset) time.textContent = clockTime(at, time.dataset.clock);
  }
  for (const zone of root.querySelectorAll("[data-zone]")) zone.textContent = timeZone;
}
