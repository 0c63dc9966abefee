import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type BrowserContext, chromium } from "playwright-core";
import { HANG_MS } from "../wait.ts";

/** The source of axe-core, which checks accessibility. */
export const AXE = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/** Returns the browser for web UI tests: `$CHROMIUM`, or `chromium` on PATH. */
export function browserPath(): string | undefined {
  return process.env["CHROMIUM"] ?? Bun.which("chromium") ?? undefined;
}

/** Prevents the browser from contacting anything except the server under test. */
const ARGUMENTS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

export interface BrowserOptions {
  /** The network namespace to run in. Defaults to the current one. */
  readonly netns?: string;
  /** A hostname that the browser resolves to 127.0.0.1. */
  readonly host?: string;
  readonly baseURL?: string;
}

export interface TestBrowser {
  readonly context: BrowserContext;
  close(): Promise<void>;
}

/** Starts a headless browser with a temporary profile. */
export async function openBrowser({ netns, host, baseURL }: BrowserOptions = {}): Promise<TestBrowser> {
  const path = browserPath();
  if (path === undefined) throw new Error("chromium is not on PATH, and CHROMIUM is not set");
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-browser-"));
  const program = join(directory, "chromium");
  writeFileSync(program, `#!/bin/sh\nexec ${netns === undefined ? "" : `nsenter --net=${netns} `}${path} "$@"\n`);
  chmodSync(program, 0o755);
  const context = await chromium.launchPersistentContext(join(directory, "profile"), {
    executablePath: program,
    headless: true,
    timeout: HANG_MS,
    args: [...ARGUMENTS, ...(host === undefined ? [] : [`--host-resolver-rules=MAP ${host} 127.0.0.1`])],
    // Chromium's sandbox does not work as root.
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
