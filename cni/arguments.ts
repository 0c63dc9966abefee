import { CNI_ERROR, CniError } from "./error.ts";

/**
 * Parses CNI_ARGS (`KEY=VALUE;KEY=VALUE`) as strictly as the Go library's LoadArgs. Keys are case-sensitive, each pair
 * has exactly one `=`, and the last duplicate wins. A key outside `known` is an error unless `IgnoreUnknown` is 1 or
 * true, which Kubernetes always sends. Throws CNI error code 4 for invalid input.
 *
 * Nomad passes job names and the job's own arguments unescaped, so its values can contain `=`.
 *
 * CNI_ARGS is deprecated, and `args` in the configuration overrides it. Plugins that take no arguments never parse
 * CNI_ARGS.
 */
export function parseArguments(text: string, known: readonly string[]): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  const unknown: string[] = [];
  let ignoreUnknown = false;
  for (const pair of text === "" ? [] : text.split(";")) {
    const [key = "", value] = pair.split(/=(.*)/s);
    if (value === undefined || (value.includes("=") && !isFromNomad(text)))
      throw argumentError(`invalid pair ${JSON.stringify(pair)}`);
    if (key === "IgnoreUnknown") ignoreUnknown = parseFlag(pair, value);
    else if (known.includes(key)) values.set(key, value);
    else unknown.push(pair);
  }
  if (unknown.length === 0 || ignoreUnknown) return values;
  throw argumentError(`unknown args [${unknown.map((pair) => JSON.stringify(pair)).join(" ")}]`);
}

export function isFromNomad(text: string): boolean {
  return `;${text}`.includes(";NOMAD_ALLOC_ID=");
}

function parseFlag(pair: string, value: string): boolean {
  if (/^(1|true)$/i.test(value)) return true;
  if (/^(0|false)$/i.test(value)) return false;
  throw argumentError(`error parsing value of pair ${JSON.stringify(pair)}`, "IgnoreUnknown takes 1, true, 0 or false");
}

function argumentError(message: string, details?: string): CniError {
  return new CniError(CNI_ERROR.invalidEnvironment, `CNI_ARGS: ${message}`, details);
}

/**
 * A restarted Nomad client discards the namespace of an allocation whose CHECK fails, which ends its running tasks.
 * Only a missing interface justifies that, whereas changed settings or missing rules do not.
 */
export function isFailedCheckFatal(text: string): boolean {
  return isFromNomad(text);
}
