// Merges a fresh copy of the page so that no button changes under the pointer unnoticed.
// - The items of a [data-list] keep their order and height. New ones go last; those that have ended stay, disabled.
// - A [data-steady] element never shrinks, and a [data-keep] one never changes.
// - If a new or changed button that acts lands where another control was, its first press only says so.
// - So does a press on a place that another button has just left, also as a result of the person's own action.
// - The items that have ended go after a while. After a while without input, the others take their own heights again.
const steadyPage = (() => {
  const SECOND_PRESS_MS = 700; // a double tap is one press
  const AIM_MS = 1500; // a press this soon after a move was aimed at what was there before
  const IDLE_MS = 20000;
  const ACTING = "form[method=post] button";
  const IN_USE = "[data-keep], [data-edited], input:focus, input:checked, select:focus, label:has(:checked)";
  const KEPT_ATTRIBUTES = ["open", "style", "data-changed", "aria-busy"];
  const places = new Map(); // where each button that acts has been, and what it did
  const warnedAt = new WeakMap();
  const goneAt = new WeakMap();
  let vacated = []; // the places in the window that buttons have just left, each with what its button did
  let pressed; // the place of the button that has acted last, which may have been in a dialog
  let touchedAt = Date.now();

  function meaning(control) {
    if (!control.matches(ACTING)) return "";
    const fields = [...control.form.querySelectorAll("[type=hidden]")].map((field) => field.value);
    return [control.form.getAttribute("action"), control.value, control.textContent, ...fields].join("\n");
  }

  function measure(selector) {
    return [...document.querySelectorAll(selector)].flatMap((control) => {
      const { left, right, top, bottom } = control.getBoundingClientRect();
      if (left === right || control.matches(":disabled, .popup *, .menu > summary")) return [];
      return [{ control, does: meaning(control), left, right, top: top + scrollY, bottom: bottom + scrollY }];
    });
  }

  const key = (place) => [place.does, Math.round(place.left), Math.round(place.top)].join();
  const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;

  const inWindow = (button) => ({ ...button.getBoundingClientRect().toJSON(), does: meaning(button) });
  const buttonsOf = (live) => [...live.querySelectorAll(`${ACTING}:enabled`)].map(inWindow);

  function noteVacated(before, live) {
    const [at, kept] = [performance.now(), new Set(buttonsOf(live).map(key))];
    vacated = vacated.filter((place) => at - place.at < AIM_MS);
    vacated.push(...before.filter((place) => !kept.has(key(place))).map((place) => ({ ...place, at })));
  }

  function isAimedAtOther({ clientX, clientY, detail, timeStamp }, button) {
    if (!detail) return false; // a key presses the button that has the focus, wherever that is
    const point = { left: clientX, right: clientX, top: clientY, bottom: clientY };
    return vacated.some((old) => timeStamp - old.at < AIM_MS && old.does !== meaning(button) && overlap(old, point));
  }

  function relax() {
    for (const item of document.querySelectorAll("[data-list] > *, [data-steady]")) item.style.minHeight = "";
  }

  function keepOrder(fresh) {
    for (const list of document.querySelectorAll("[data-list]")) {
      const freshList = fresh.querySelector(`#${CSS.escape(list.id)}`);
      const items = new Map([...(freshList?.children ?? [])].map((item) => [item.id, item]));
      const known = [...list.children].flatMap((item) => {
        if (items.has(item.id)) return items.get(item.id);
        if (Date.now() - goneAt.get(item) > IDLE_MS) return [];
        const ended = fresh.ownerDocument.createElement(item.tagName);
        ended.id = item.id;
        ended.dataset.gone = "";
        return ended;
      });
      freshList?.replaceChildren(...new Set([...known, ...items.values()]));
    }
  }

  const callbacks = {
    beforeNodeMorphed(old, fresh) {
      if (old.matches?.(".menu[open]")) return false;
      if (!old.id || old.id !== fresh.id) return true;
      if (!("gone" in fresh.dataset)) {
        old.inert = false;
        return !old.matches(IN_USE);
      }
      if (!("gone" in old.dataset)) goneAt.set(old, Date.now());
      old.dataset.gone = "";
      old.inert = true;
      for (const control of old.querySelectorAll("button, input"))
        Object.assign(control, { disabled: true, checked: false });
      return false;
    },
    beforeAttributeUpdated: (name) => !KEPT_ATTRIBUTES.includes(name),
  };

  document.addEventListener(
    "click",
    (event) => {
      const button = event.target.closest(ACTING);
      if (!button) return;
      if ("changed" in button.dataset && !warnedAt.has(button)) warnedAt.set(button, event.timeStamp);
      const isUnnoticed = event.timeStamp - warnedAt.get(button) < SECOND_PRESS_MS || isAimedAtOther(event, button);
      document.getElementById("changed").hidden = !isUnnoticed;
      if (isUnnoticed) event.preventDefault();
      else pressed = inWindow(button);
    },
    true,
  );
  addEventListener("resize", () => {
    if (document.body.dataset.width === `${innerWidth}`) return; // a phone's address bar changes only the height
    document.body.dataset.width = innerWidth;
    relax();
  });
  for (const name of ["pointermove", "pointerdown", "keydown", "scroll"])
    addEventListener(name, () => (touchedAt = Date.now()), { passive: true });
  document.body.dataset.width = innerWidth;

  // After the person's own action or choice, the page may move.
  function replace(live, fresh, keepTyped) {
    const isKept = (old) =>
      old.matches?.(`#plot, #log, #pause${keepTyped ? ", [data-edited], input:checked, #select-all" : ""}`);
    const buttons = [...buttonsOf(live), ...(pressed ? [pressed] : [])];
    relax();
    places.clear();
    const own = {
      beforeNodeMorphed: (old, node) => !(old.id && old.id === node.id && isKept(old)),
      beforeAttributeUpdated: (name) => name !== "open",
    };
    Idiomorph.morph(live, fresh, { callbacks: own });
    noteVacated(buttons, live);
    pressed = null;
  }

  function merge(live, fresh) {
    const buttons = buttonsOf(live);
    const isIdle = Date.now() - touchedAt > IDLE_MS;
    const steady = [...document.querySelectorAll("[data-list] > *, [data-steady]")];
    const heights = steady.map((item) => item.getBoundingClientRect().height);
    steady.forEach((item, index) => (item.style.minHeight = `${heights[index]}px`));
    const before = measure("#live :is(a, button, input, select, summary)");
    for (const place of before) if (place.does) places.set(key(place), place);
    const scrolled = scrollY;
    if (isIdle) relax();
    else keepOrder(fresh);
    Idiomorph.morph(live, fresh, { callbacks });

    noteVacated(buttons, live);
    const after = measure(`#live ${ACTING}`); // a dialog lies over the page, and no update changes it
    const earlier = new Set([...places.values(), ...before]);
    const shift = scrollY - scrolled; // the browser scrolls to keep the visible content in place
    for (const place of earlier) Object.assign(place, { top: place.top + shift, bottom: place.bottom + shift });
    for (const place of after) {
      const same = before.some((old) => old.control === place.control && old.does === place.does);
      if (same) continue;
      if (![...earlier].some((old) => old.does !== place.does && overlap(old, place))) continue;
      warnedAt.delete(place.control);
      place.control.dataset.changed = "";
    }
  }

  return { merge, replace };
})();
