import { isObject } from "../../../lib/formats/object.ts";
import { normalizeNumber, normalizeSwitch, normalizeWord } from "../../../lib/formats/scalars.ts";

type Normalizers = ReadonlyMap<string, (value: unknown) => unknown>;

const PORT_KEYS: Normalizers = new Map([
  ...["container", "host", "affinity", "weight"].map((key) => [key, normalizeNumber] as const),
  ...["protocol", "scheduler"].map((key) => [key, normalizeWord] as const),
  ["shared", normalizeSwitch],
]);

const TASK_KEYS: Normalizers = new Map([
  ...["mode", "runtime", "state", "health"].map((key) => [key, normalizeWord] as const),
  ["ports", (ports: unknown) => (Array.isArray(ports) ? ports.map((port) => normalizeKeys(port, PORT_KEYS)) : ports)],
]);

/** Returns a task definition with its scalars in canonical form, such as `80` for `"80"`. Validates nothing. */
export function normalizeTask(definition: unknown): unknown {
  return normalizeKeys(definition, TASK_KEYS);
}

function normalizeKeys(input: unknown, normalizers: Normalizers): unknown {
  if (!isObject(input)) return input;
  const result = { ...input };
  for (const [key, normalize] of normalizers) if (Object.hasOwn(input, key)) result[key] = normalize(input[key]);
  return result;
}
