// Forms that finish in place: previews in a dialog, filters that apply at once, menus, and "Select all".
// Without this script, each of them is an ordinary link or form.
(() => {
  const TYPING_MS = 300;
  const dialog = document.getElementById("dialog");
  const addressOf = (form) =>
    `${form.getAttribute("action")}?${new URLSearchParams([...new FormData(form)].filter(([, value]) => value))}`;
  let typing;
  let asked = 0; // the number of the latest preview or filter; the answer to an earlier one is dropped

  function closeMenus(except) {
    for (const menu of document.querySelectorAll(".menu[open]")) if (!menu.contains(except)) menu.open = false;
  }

  function showSheet(fresh) {
    const shown = dialog.open ? dialog.firstElementChild : document.getElementById("sheet");
    if (!shown) {
      dialog.replaceChildren(fresh);
      dialog.showModal();
      return (fresh.querySelector("[required], select") ?? fresh.querySelector("button.primary"))?.focus();
    }
    const reason = shown.querySelector("#reason-sheet")?.value;
    Idiomorph.morph(shown, fresh, {
      ignoreActiveValue: true,
      callbacks: { beforeAttributeUpdated: (name) => name !== "open" },
    });
    const field = document.getElementById("reason-sheet");
    if (field && reason) field.value = reason;
  }

  async function openSheet(address) {
    const mine = ++asked;
    const fresh = await livePage.load(address);
    if (mine !== asked) return;
    const sheet = fresh?.page.getElementById("sheet");
    if (sheet) showSheet(sheet);
    else location.assign(address);
  }

  async function filter(form) {
    const mine = ++asked;
    const fresh = await livePage.load(addressOf(form));
    if (mine !== asked) return;
    if (fresh?.live && fresh.status < 400) livePage.show(fresh, { keepTyped: true });
    else location.assign(addressOf(form));
  }

  // The dialog stays open, so that what was typed is kept.
  function showUnanswered(form) {
    const message = document.getElementById("unanswered").cloneNode(true);
    message.id = "sheet-unanswered";
    message.hidden = false;
    document.getElementById(message.id)?.remove();
    form.before(message);
  }

  async function send(form, button) {
    if (form.hasAttribute("aria-busy")) return;
    const body = new URLSearchParams(new FormData(form, button));
    const inDialog = dialog.contains(form);
    if (inDialog) body.set("back", livePage.element.dataset.back);
    form.setAttribute("aria-busy", "true");
    const fresh = await livePage.load(form.getAttribute("action"), { method: "POST", body });
    form.removeAttribute("aria-busy");
    const mistake = fresh?.page.querySelector("#sheet #flash");
    if (mistake && inDialog) return showSheet(mistake.closest("#sheet"));
    if (!fresh && inDialog) return showUnanswered(form);
    dialog.close();
    closeMenus(null);
    document.getElementById("unanswered").hidden = Boolean(fresh);
    if (!fresh) return;
    if (!fresh.live || fresh.status >= 400) return livePage.leaveFor(fresh);
    if (new URL(fresh.address).pathname !== location.pathname) return location.assign(fresh.address);
    livePage.show(fresh, { keepTyped: Boolean(fresh.page.querySelector("#flash.bad")) });
  }

  document.addEventListener("submit", (event) => {
    const { target: form, submitter } = event;
    if (!livePage.element.isConnected || submitter?.matches("[data-plain]")) return;
    clearTimeout(typing);
    if (form.getAttribute("method") === "post") send(form, submitter);
    else if (form.matches("[data-preview]")) openSheet(addressOf(form));
    else if (form.matches("[data-filters]")) filter(form);
    else return;
    event.preventDefault();
  });

  document.addEventListener("input", ({ target }) => {
    if (target.type !== "checkbox") target.dataset.edited = "";
    const form = target.form;
    if (form?.matches("[data-submit]") && target.matches("select")) form.requestSubmit();
    if (!form?.matches("[data-preview], [data-filters]")) return;
    if (form.matches("[data-preview]")) {
      // nothing is confirmed that the preview does not show
      asked++;
      document.getElementById("sheet-confirm")?.setAttribute("disabled", "");
    }
    clearTimeout(typing);
    typing = setTimeout(
      () => form.checkValidity() && form.requestSubmit(),
      target.matches("select, [type=radio]") ? 0 : TYPING_MS,
    );
  });

  document.addEventListener("click", (event) => {
    const { target } = event;
    closeMenus(target);
    if (event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey) return;
    const link = target.closest("a");
    if (target === dialog || (link?.matches("[data-cancel]") && dialog.open)) {
      dialog.close();
    } else if (link?.matches("[data-dialog]")) {
      link.closest(".menu")?.querySelector("summary").focus(); // the focus returns there
      closeMenus(null);
      openSheet(link.href);
    } else if (link?.matches("[data-unfollow]")) {
      livePage
        .load(link.href)
        .then((fresh) => (fresh?.live ? livePage.show(fresh, { keepTyped: true }) : location.assign(link.href)));
    } else if (target.closest("[data-dismiss]")) {
      Object.assign(document.getElementById("result"), { hidden: true }).dataset.keep = "";
    } else {
      return;
    }
    event.preventDefault();
  });

  document.addEventListener("keydown", ({ key }) => {
    if (key !== "Escape") return;
    document.querySelector(".menu[open] > summary")?.focus();
    closeMenus(null);
  });
  document.addEventListener(
    "toggle",
    ({ target }) => target.matches(".menu[open]") && target.lastElementChild.scrollIntoView({ block: "nearest" }),
    true,
  );
  dialog.addEventListener("close", () => {
    if (dialog.open) return;
    asked++;
    clearTimeout(typing);
    dialog.replaceChildren();
  });

  // "Select all" covers the requests that were pending when the page was loaded, and later ones that are ticked by hand.
  function updateSelectAll(box) {
    const all = document.querySelector("#select-all input");
    if (!all) return;
    const ids = (text) => new Set(text.split(" ").filter(Boolean));
    const pending = ids(document.getElementById("bulk").dataset.grantable);
    const known = ids(all.dataset.known ?? all.value).intersection(pending);
    if (box?.checked && box !== all) known.add(box.value);
    const chosen = all.checked && box !== all ? ids(all.value).intersection(pending) : known;
    if (box === all) {
      for (const each of document.querySelectorAll("#requests [type=checkbox]:enabled"))
        each.checked = all.checked && chosen.has(each.value);
    } else if (box && all.checked) {
      chosen[box.checked ? "add" : "delete"](box.value);
    }
    all.dataset.known = [...known].join(" ");
    all.value = [...chosen].join(" ");
    const offer = known.size < pending.size ? `Select ${known.size} of ${pending.size}` : `Select all ${known.size}`;
    all.nextElementSibling.textContent = all.checked ? `${chosen.size} selected` : offer;
  }
  document.addEventListener("change", ({ target }) => target.type === "checkbox" && updateSelectAll(target));
  document.addEventListener("updated", () => updateSelectAll(null));
})();
