import icon from "../../dist/ui/icon.svg.gz" with { type: "file" };
import page from "../../dist/ui/index.html.gz" with { type: "file" };
import style from "../../dist/ui/page.css.gz" with { type: "file" };
import script from "../../dist/ui/page.js.gz" with { type: "file" };

/** A web UI asset, compressed by scripts/page.ts and embedded in the executable. */
interface PageFile {
  readonly path: string;
  readonly type: string;
}

/** Assets by path relative to `/ui/`. */
export const PAGE_FILES: ReadonlyMap<string, PageFile> = new Map([
  ["", { path: page, type: "text/html; charset=utf-8" }],
  ["page.js", { path: script, type: "text/javascript; charset=utf-8" }],
  ["page.css", { path: style, type: "text/css; charset=utf-8" }],
  ["icon.svg", { path: icon, type: "image/svg+xml" }],
]);
