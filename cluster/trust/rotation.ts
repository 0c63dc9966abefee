import * as v from "valibot";
import { isDcosNodeId } from "../allocation/dcos-id.ts";

const names = v.pipe(v.array(v.pipe(v.string(), v.maxLength(256))), v.maxLength(100_000));

/** A cluster secret of at least 16 bytes, in base64. */
export const secretSchema = v.pipe(
  v.string(),
  v.maxLength(8192),
  v.base64(),
  v.check((text) => Buffer.byteLength(text, "base64") >= 16, "is too short"),
);

export const versionSchema = v.object({
  /** Zero until the first rotation. */
  generation: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
  /** Orders rotations that started concurrently. */
  id: v.pipe(v.string(), v.regex(/^\w{1,64}$/)),
});

/**
 * Describes a secret and the nodes that must not receive it. This metadata is sent with the secret and is not part of
 * the cluster definition, so that a node can never have the secret without knowing the restrictions.
 */
export const rotationSchema = v.object({
  ...versionSchema.entries,
  /** Fingerprints of all earlier secrets. */
  retired: names,
  /** The retired secrets that predate a manual change of the secret file. Absent in some saved keyrings. */
  withdrawn: v.exactOptional(names),
  /** The {@link subjectOf | subjects} of all removed nodes. */
  removed: names,
  /** Fingerprints of the secrets that a removed node may have. These secrets no longer admit a node. */
  exposed: names,
  /**
   * The subjects of the nodes that were trusted at the last removal. If any other node was admitted with an exposed
   * secret, its pinned key is invalid.
   */
  retained: names,
});

export type RotationVersion = v.InferOutput<typeof versionSchema>;
export type Rotation = v.InferOutput<typeof rotationSchema>;

export const NO_ROTATION: Rotation = {
  generation: 0,
  id: "initial",
  retired: [],
  removed: [],
  exposed: [],
  retained: [],
};

/**
 * Returns the name under which a rotation lists a host. This is the node ID, and for a DC/OS host also its key, because
 * every host at one address has the same ID.
 */
export function subjectOf(node: string, publicKey = ""): string {
  return isDcosNodeId(node) ? `${node}/${publicKey}` : node;
}

export function nodeOfSubject(subject: string): string {
  const [node = ""] = subject.split("/");
  return isDcosNodeId(node) ? node : subject;
}

export function isNewer(a: RotationVersion, b: RotationVersion): boolean {
  return a.generation === b.generation ? a.id > b.id : a.generation > b.generation;
}

export function union(...lists: readonly (readonly string[])[]): string[] {
  return [...new Set(lists.flat())];
}

/** Returns true if the rotation's secret is withheld from all of these subjects. */
export function excludesAll({ removed }: Rotation, subjects: readonly string[]): boolean {
  return new Set(subjects).isSubsetOf(new Set(removed));
}
