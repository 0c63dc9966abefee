import * as v from "valibot";
import { formatIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { jsonObject, validate } from "../../lib/formats/schema.ts";
import { formatHostPort } from "../../lib/net/endpoint.ts";
import type { DcosConfig } from "./dcos-files.ts";

/** What becomes of a DC/OS key. Reports never contain values, because unknown keys may hold secrets. */
export interface KeyOutcome {
  readonly key: string;
  readonly file: string;
  /**
   * `carried`: it determines agent settings. `kept`: a DC/OS component that keeps running reads it. `unused`: it has no
   * effect that users of the network can see. `lost`: the agent behaves differently.
   */
  readonly status: "carried" | "kept" | "unused" | "lost";
  readonly detail: string;
}

/** Gives typed access to the DC/OS configuration, and records what becomes of each key, so that none goes unnoticed. */
export class DcosKeys {
  readonly #outcomes = new Map<string, Pick<KeyOutcome, "status" | "detail">>();

  constructor(private readonly config: DcosConfig) {}

  /**
   * Returns a key's value, if it is set, and records that it is carried over to `settings`. Throws a NetError `invalid`
   * if the value does not match the schema.
   */
  carry<T>(key: string, schema: v.GenericSchema<unknown, T>, settings: string): T | undefined {
    this.mark(key, "carried", settings);
    const entry = this.config.get(key);
    if (entry === undefined) return undefined;
    const remedy = "correct the value in the DC/OS configuration";
    const toError = (reason: string) =>
      new NetError("invalid", { tried: `read ${key} in ${entry.file}`, reason, remedy });
    return validate(schema, entry.value, toError);
  }

  mark(key: string, status: KeyOutcome["status"], detail: string): void {
    this.#outcomes.set(key, { status, detail });
  }

  /** Marks the keys that match and have no outcome yet. */
  markOthers(pattern: RegExp, status: KeyOutcome["status"], detail: string): void {
    for (const key of this.config.keys()) {
      if (pattern.test(key) && !this.#outcomes.has(key)) this.mark(key, status, detail);
    }
  }

  /** Returns one outcome for each key that is set. */
  outcomes(): KeyOutcome[] {
    const unknown = { status: "lost", detail: "the agent has no equivalent setting" } as const;
    return [...this.config].map(([key, { file }]) => ({ key, file, ...(this.#outcomes.get(key) ?? unknown) }));
  }
}

const group = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(max));

/** A Boolean, which environment files spell as text. */
export const flag = v.pipe(
  v.union([v.boolean(), v.picklist(["true", "false"])], "expected true or false"),
  v.transform((value) => String(value) === "true"),
);

export const port = group(65_535);

/** An IP address as text or as an Erlang tuple. The result is canonical text. */
export const address = v.pipe(
  v.union([v.string(), v.array(group(0xffff))], "expected an IP address"),
  v.transform((value) => {
    if (typeof value === "string") return value;
    return value.length === 4 ? value.join(".") : value.map((part) => part.toString(16)).join(":");
  }),
  v.rawTransform(({ dataset, addIssue, NEVER }) => {
    const ip = tryParseIp(dataset.value);
    if (ip !== undefined) return formatIp(ip);
    addIssue({ message: "expected an IP address" });
    return NEVER;
  }),
);

/** A name server as `IP[:PORT]` or as an Erlang tuple `{IP, PORT}`. */
export const nameServer = v.union(
  [
    v.string(),
    v.pipe(
      v.strictTuple([address, port]),
      v.transform(([ip, number]) => formatHostPort(ip, number)),
    ),
  ],
  "expected a name server address",
);

export function mapOf<T>(value: v.GenericSchema<unknown, T>): v.GenericSchema<unknown, Record<string, T>> {
  return v.pipe(jsonObject, v.record(v.string(), value));
}
