import * as v from "valibot";
import { generationSchema } from "../../cluster/definition/kinds/renewal.ts";
import { defineMethod } from "../../cluster/rpc/rpc.ts";

/** Also accepts wildcards and addresses, so that the error can explain why they have no ACME certificate. */
export const hostnameSchema = v.pipe(
  v.string(),
  v.transform((text) => text.toLowerCase().replace(/\.$/, "")),
  v.regex(/^[\w*.:[\]-]{1,253}$/, "expected a hostname such as www.example.com"),
);

const text = v.exactOptional(v.string());
/** Unix time in milliseconds, within the range of a Date. */
const time = v.exactOptional(v.pipe(v.number(), v.minValue(-8.64e15), v.maxValue(8.64e15)));

const localCertificate = v.object({
  /** The hostname. Empty for an unusable file. */
  name: v.string(),
  source: v.picklist(["acme", "file", "none"]),
  state: v.fallback(v.picklist(["valid", "ordering", "failed", "missing", "unused", "unknown"]), "unknown"),
  file: text,
  fingerprint: text,
  from: time,
  until: time,
  renewAt: time,
  problem: text,
  remedy: text,
  /** Set for a missing certificate if plain HTTP does not serve the hostname either. */
  requiresHttps: v.exactOptional(v.boolean()),
  /** The latest request for a new order that `state` reflects. */
  generation: v.exactOptional(generationSchema),
  /** The IDs of the nodes that have had the key. */
  holders: v.exactOptional(v.array(v.string())),
  /** The fingerprints of the unexpired predecessors. */
  replaced: v.exactOptional(v.array(v.string())),
});

/** One hostname's certificate on one load balancer. */
export type LocalCertificate = v.InferOutput<typeof localCertificate>;

export const LIST_CERTIFICATES = defineMethod({
  name: "certificate.list",
  request: v.object({}),
  response: v.object({ certificates: v.array(localCertificate), usesAcme: v.boolean() }),
  timeoutMs: 5000,
});

export const REVOKE_CERTIFICATE = defineMethod({
  name: "certificate.revoke",
  request: v.object({ name: v.string(), fingerprint: v.string() }),
  response: v.object({}),
});
