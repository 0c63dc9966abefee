import { useEffect, useState } from "preact/hooks";
import { linkTo } from "./address.ts";
import { navigate } from "./navigate.ts";

const FIELDS = "input, select, textarea";

/**
 * Installs the keyboard shortcuts and returns true while the help panel is open. The shortcuts are inactive in form
 * fields. `views` is a comma-separated list of the views that the digit keys open.
 */
export function useKeys(views: string): boolean {
  const [isHelpOpen, setHelpOpen] = useState(false);
  useEffect(() => {
    const actions: Readonly<Record<string, () => void>> = {
      "?": () => setHelpOpen((was) => !was),
      "/": () => document.getElementById("search")?.focus(),
      j: () => moveFocus(1),
      k: () => moveFocus(-1),
      ...Object.fromEntries(views.split(",").map((view, index) => [String(index + 1), () => navigate(linkTo([view]))])),
    };
    const onKey = (event: KeyboardEvent): void => {
      const { key, target } = event;
      const field = target instanceof HTMLElement && target.matches(FIELDS) ? target : undefined;
      if (key === "Escape") {
        setHelpOpen(false);
        field?.blur();
      }
      const action = Object.hasOwn(actions, key) ? actions[key] : undefined;
      if (action === undefined || field !== undefined || event.ctrlKey || event.metaKey || event.altKey) return;
      event.preventDefault();
      action();
    };
    document.addEventListener("keydown", onKey);
    return () => document.removeEventListener("keydown", onKey);
  }, [views]);
  return isHelpOpen;
}

/** Moves the focus between rows. Selects the first row if none has the focus. */
function moveFocus(by: number): void {
  const links = [...document.querySelectorAll<HTMLElement>("main tbody th a, main .found a, main .changes a")];
  const currentIndex = links.findIndex((link) => link.closest("tr, li")?.contains(document.activeElement));
  links[Math.min(links.length - 1, Math.max(0, currentIndex + by))]?.focus();
}

export function KeyHelp({ views }: { readonly views: readonly string[] }) {
  const keys: readonly (readonly [string, string])[] = [
    ...views.map((title, index) => [String(index + 1), title] as const),
    ["/", "Search"],
    ["j  k", "Next and previous row"],
    ["Enter", "Open the row"],
    ["e", "Explain the row's values"],
    ["Esc", "Close a panel or leave a field"],
    ["?", "Show or hide this help"],
  ];
  return (
    <aside class="keys" aria-label="Keyboard shortcuts">
      <h2>Keyboard shortcuts</h2>
      <dl>
        {keys.map(([key, meaning]) => (
          <div key={key}>
            <dt>
              <kbd>{key}</kbd>
            </dt>
            <dd>{meaning}</dd>
          </div>
        ))}
      </dl>
    </aside>
  );
}
