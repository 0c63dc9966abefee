import { childEnvironment } from "../../agent/host/systemd.ts";
import { fileSignature } from "./certificate-files.ts";

const TIMEOUT_MS = 5000;

/** Keyed by the executable's signature, because the HAProxy package can be upgraded while the agent runs. */
let cached: { readonly signature: string; readonly version: string | undefined } | undefined;

/** Returns true if HAProxy has `http-response set-timeout`. */
export function hasResponseTimeouts(program: string): boolean {
  const signature = fileSignature(program);
  if (cached?.signature !== signature) cached = { signature, version: readHaproxyVersion(program) };
  return cached.version !== undefined && Bun.semver.satisfies(`${cached.version}.0`, ">=2.9");
}

/** Returns the major and minor version, such as `2.6`. */
export function readHaproxyVersion(program: string): string | undefined {
  try {
    const { stdout } = Bun.spawnSync([program, "-v"], { env: childEnvironment(), timeout: TIMEOUT_MS });
    return /version (\d+\.\d+)/.exec(stdout.toString())?.[1];
  } catch {
    // The reconciler reports an executable that cannot be started.
    return undefined;
  }
}
