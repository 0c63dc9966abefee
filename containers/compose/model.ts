import * as v from "valibot";
import { NetError } from "../../lib/error.ts";
import { DocumentError } from "../../lib/formats/encoding.ts";
import { validate } from "../../lib/formats/schema.ts";
import { parseForeignYaml } from "../../lib/formats/yaml-text.ts";

// Compose has already resolved variables, anchors, `extends` and `include`. Values keep Compose's `$$` escapes, so they
// can be copied to an override file unchanged.

const text = v.optional(v.string());
const flag = v.optional(v.boolean());
const list = v.optional(v.array(v.string()));
const options = v.nullish(v.record(v.string(), v.union([v.string(), v.number()])));

const endpoint = v.object({ ipv4_address: text, ipv6_address: text, link_local_ips: list });
const mount = v.union([v.string(), v.object({ type: text, source: text, read_only: flag })]);
const dependency = v.object({ condition: text, required: flag });
const deploy = v.looseObject({
  mode: text,
  replicas: v.optional(v.unknown()),
  placement: v.nullish(v.looseObject({ constraints: list })),
});
const service = v.object({
  image: text,
  build: v.optional(v.unknown()),
  scale: v.optional(v.unknown()),
  depends_on: v.optional(v.union([v.array(v.string()), v.record(v.string(), dependency)])),
  deploy: v.nullish(deploy),
  profiles: list,
  labels: v.nullish(v.record(v.string(), v.unknown())),
  networks: v.optional(v.record(v.string(), v.nullable(endpoint))),
  network_mode: text,
  pid: v.nullish(v.string()),
  ipc: text,
  links: list,
  ports: v.optional(v.array(v.unknown())),
  expose: v.optional(v.array(v.unknown())),
  volumes: v.optional(v.array(mount)),
  volumes_from: list,
});
const pool = v.object({
  subnet: text,
  gateway: text,
  ip_range: text,
  aux_addresses: v.nullish(v.record(v.string(), v.string())),
});
const network = v.looseObject({
  name: text,
  driver: text,
  driver_opts: options,
  external: flag,
  internal: flag,
  enable_ipv4: flag,
  enable_ipv6: flag,
  ipam: v.optional(v.object({ driver: text, options, config: v.optional(v.array(pool)) })),
});
const volume = v.object({ driver: text, driver_opts: options });
const model = v.object({
  name: text,
  services: v.optional(v.record(v.string(), service), {}),
  networks: v.optional(v.record(v.string(), network), {}),
  volumes: v.optional(v.record(v.string(), volume), {}),
});

/** The parts of a Compose project that affect networking or the placement of services. */
export type ComposeModel = v.InferOutput<typeof model>;
export type ComposeService = v.InferOutput<typeof service>;
export type ComposeNetwork = v.InferOutput<typeof network>;

/** Parses the output of `compose config`. Errors never quote the output, because it contains secrets. */
export function parseModel(output: string): ComposeModel {
  const toError = (problem: string): NetError =>
    new NetError("invalid", { tried: "parse the output of `compose config`", reason: problem });
  let documents: ReturnType<typeof parseForeignYaml>;
  try {
    // Compose 1 writes YAML 1.1, with an alias for every repeated value.
    documents = parseForeignYaml(output, { version: "1.1", stringKeys: true });
  } catch (error) {
    if (!(error instanceof DocumentError)) throw error;
    // Only the part after a colon can quote the output.
    throw toError(`invalid YAML: ${error.reason.split(":")[0]}`);
  }
  const [document] = documents;
  if (documents.length > 1 || !document?.isValid) throw toError("invalid YAML");
  return validate(model, document.value, toError);
}

/** Returns the keys of a service's networks. */
export function listServiceNetworks({ network_mode, networks = {} }: ComposeService): string[] {
  if (network_mode !== undefined) return [];
  return Object.keys(networks).length === 0 ? ["default"] : Object.keys(networks);
}
