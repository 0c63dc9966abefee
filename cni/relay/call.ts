import { findMissingTable } from "../../firewall/guard.ts";
import { asFlag, asObject, asText, type ConfigObject, child, optional } from "../../lib/formats/go-json.ts";
import { executeCall, STDIN_LIMIT } from "../answer.ts";
import { readGuard } from "../bridge-config.ts";
import { parseConfig } from "../config.ts";
import { isExternalIpam } from "../ipam.ts";
import { isPluginName } from "../names.ts";
import { pluginFor } from "../plugins.ts";
import type { Host } from "../protocol.ts";
import { serve } from "../serve.ts";
import { DECLINED, type Outcome, type RelayedCall } from "./wire.ts";

/** Host facilities that stay open between calls. */
export type SharedHost = Omit<Host, "env" | "readStdin" | "writeStdout" | "writeStderr">;

/** Matches paths that resolve differently in each process. */
const PROCESS_RELATIVE_PATH = /^[^/]|\/(?:self|thread-self)\/|^\/+dev\/+(?:fd|std)/;

/**
 * Executes a call from the relay in the same way as a standalone plugin. If the call cannot run in the server, declines
 * it without side effects.
 */
export function serveRelayed(call: RelayedCall, shared: SharedHost): Outcome {
  const { name, env, stdin } = call;
  if (!isPluginName(name) || !canRunInServer(call, shared)) return DECLINED;
  const printed = { stdout: "", stderr: "" };
  const status = serve(
    { name, via: "server", load: () => ({ plugin: pluginFor(name), answer: executeCall }) },
    {
      ...shared,
      env,
      readStdin: () => stdin,
      writeStdout(text) {
        printed.stdout += text;
      },
      writeStderr(text) {
        printed.stderr += text;
      },
    },
  );
  return { status, ...printed };
}

function canRunInServer({ env, stdin }: RelayedCall, shared: SharedHost): boolean {
  if (stdin.length > STDIN_LIMIT || PROCESS_RELATIVE_PATH.test(env["CNI_NETNS"] ?? "")) return false;
  try {
    const { config } = parseConfig(stdin);
    return !needsOwnProcess(config) && !(env["CNI_COMMAND"] === "ADD" && mustWaitForAgent(config, shared));
  } catch {
    // Let the standalone plugin report the error.
    return false;
  }
}

/**
 * The server handles calls sequentially, so it declines slow calls: calls that use duplicate address detection or an
 * external plugin. External plugins must also inherit the runtime's process state.
 */
function needsOwnProcess(config: ConfigObject): boolean {
  const ipam = child(config, "ipam");
  const type = optional(ipam, "type", asText);
  if ((type !== undefined && isExternalIpam(type)) || optional(config, "enabledad", asFlag) === true) return true;
  const paths = [optional(ipam, "resolvConf", asText), optional(child(config, "dcosNet"), "logFile", asText)];
  if (paths.some((path = "") => PROCESS_RELATIVE_PATH.test(path))) return true;
  const delegate = optional(config, "delegate", asObject);
  if (delegate === undefined) return false;
  return !["bridge", "dcos"].includes(optional(delegate, "type", asText) ?? "") || needsOwnProcess(delegate);
}

/** An ADD that waits for the agent's rules would delay the calls for all other networks. */
function mustWaitForAgent(config: ConfigObject, shared: SharedHost): boolean {
  const delegate = optional(config, "delegate", asObject);
  if (delegate !== undefined) return mustWaitForAgent(delegate, shared);
  const guard = readGuard(config);
  if (guard === undefined) return false;
  return findMissingTable(shared.kernel(), guard, optional(config, "bridge", asText) ?? "") !== undefined;
}
