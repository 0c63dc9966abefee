import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type BrowserContext, chromium } from "playwright-core";
import { HANG_MS } from "./wait.ts";

/** The browser that tests look at the page with: `CHROMIUM`, or `chromium` on PATH, which Debian's package brings. */
export function browserPath(): string | undefined {
  return process.env["CHROMIUM"] ?? Bun.which("chromium") ?? undefined;
}

/** Nothing of it asks anybody but the page's own server. */
const ARGUMENTS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

export interface BrowserOptions {
  /** Network namespace to run in; that of this process when absent. */
  readonly netns?: string;
  /** A name that leads to 127.0.0.1. */
  readonly host?: string;
  readonly baseURL?: string;
}

export interface TestBrowser {
  readonly context: BrowserContext;
  close(): Promise<void>;
}

/** Starts it without a window, with a profile of its own that is gone afterwards. */
export async function openBrowser({ netns, host, baseURL }: BrowserOptions = {}): Promise<TestBrowser> {
  const path = browserPath();
  if (path === undefined) throw new Error("there is no chromium on PATH, and CHROMIUM isn't set");
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-browser-"));
  const program = join(directory, "chromium");
  writeFileSync(program, `#!/bin/sh\nexec ${netns === undefined ? "" : `nsenter --net=${netns} `}${path} "$@"\n`);
  chmodSync(program, 0o755);
  const context = await chromium.launchPersistentContext(join(directory, "profile"), {
    executablePath: program,
    headless: true,
    timeout: HANG_MS,
    args: [...ARGUMENTS, ...(host === undefined ? [] : [`--host-resolver-rules=MAP ${host} 127.0.0.1`])],
    // Root can't have it.
    chromiumSandbox: process.getuid?.() !== 0,
    ...(baseURL !== undefined && { baseURL }),
  });
  context.setDefaultTimeout(HANG_MS);
  return {
    context,
    async close() {
      await context.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
