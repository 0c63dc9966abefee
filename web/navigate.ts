/** Navigates to a view. If `replacing` is true, replaces the current browser history entry. */
export function navigate(link: string, replacing = false): void {
  if (!replacing) {
    location.hash = link;
    return;
  }
  history.replaceState(null, "", link);
  dispatchEvent(new HashChangeEvent("hashchange"));
}
