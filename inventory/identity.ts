import { flag, integer, maybe, object, type Parser, text, textRecord, textSet } from "../lib/formats/shape.ts";
import { compareText } from "../lib/text/compare.ts";
import { LIMIT } from "./limit.ts";

/** The labels and groups by which network policies select a task or container. Empty fields are absent. */
export interface Identity {
  readonly labels?: Readonly<Record<string, string>>;
  /** Mesos `NetworkInfo.groups`, sorted. */
  readonly groups?: readonly string[];
  /** The number of labels and groups that exceeded the limits. */
  readonly omitted?: number;
  readonly ignored?: IgnoredLabels;
  /** Set for a container of `compose run`. It is no task, but has the `framework` and `name` that its task would have. */
  readonly isOneOff?: boolean;
  /** Like `isOneOff`, for a container that is excluded because only other nodes have prepared its project. */
  readonly isUnprepared?: boolean;
}

/** The labels that only a container's image supplies, if dcos-net or a selector could have used them. */
export interface IgnoredLabels {
  /** The selectable labels. They can make a policy restrict the container, but never admit it. */
  readonly labels?: Readonly<Record<string, string>>;
  /** The names of the others, sorted. Their values stay on the container's node. */
  readonly names?: readonly string[];
  /** The number of labels that exceeded the limits. */
  readonly omitted?: number;
}

export const COMPOSE_PROJECT = "com.docker.compose.project";
export const COMPOSE_SERVICE = "com.docker.compose.service";
/** Lists the labels that are the container's own even if its image has the same values, separated by commas. */
export const OWN_LABELS = "dcos.labels";

const WORD = /^[\w./:@+-]*$/;
const WORD_RULE = `up to ${LIMIT.identityWord} letters, digits and the characters _ . / : @ + -`;

/** Labels that configure other software or describe an image. They are numerous and identify no service. */
const BULK = [
  /^(?:HAPROXY_|L4LB_|MARATHON_|VIP_|vip_|edgelb\.|traefik\.)/,
  /^(?:org\.opencontainers|org\.label-schema|io\.buildah|io\.openshift|com\.redhat|desktop\.docker)\./,
  /^com\.docker\.compose\.(?!project$|service$)/,
  /^DCOS_PACKAGE_(?!NAME$|FRAMEWORK_NAME$)/,
  /^(?:maintainer|build-date|vcs-ref|vcs-type|dcos\.labels)$/,
];

/** Returns true if a selector can contain the text as a group, a label name or a label value. */
export function isSelectableWord(word: string): boolean {
  return word.length <= LIMIT.identityWord && WORD.test(word);
}

/** Returns the reason why a label is not replicated, or undefined if policies can select by it. */
export function explainUnselectable(key: string, value = ""): string | undefined {
  if (key === "" || !isSelectableWord(key)) return `a label name consists of ${WORD_RULE}`;
  if (BULK.some((pattern) => pattern.test(key))) return "load balancer, image and package labels are not replicated";
  if (!isSelectableWord(value)) return `a label value consists of ${WORD_RULE}`;
  return undefined;
}

/**
 * Extracts the selectable labels and groups up to the limits. If a label occurs twice, the later value is used. Returns
 * undefined if none remain.
 */
export function extractIdentity(
  allLabels: Iterable<readonly [key: string, value: string]>,
  allGroups: readonly string[] = [],
): Identity | undefined {
  const selectable = [...new Map(allLabels)].filter(([key, value]) => explainUnselectable(key, value) === undefined);
  const groups = [...new Set(allGroups)].filter((group) => group !== "" && isSelectableWord(group)).sort();
  if (selectable.length + groups.length === 0) return undefined;
  let characters = 0;
  const labels = selectable
    .sort(([a], [b]) => rank(a) - rank(b) || compareText(a, b))
    .filter(([key, value], index) => {
      characters += key.length + value.length;
      return index < LIMIT.identityLabels && characters <= LIMIT.identityCharacters;
    });
  const omitted = selectable.length - labels.length + Math.max(0, groups.length - LIMIT.identityGroups);
  return identityShape(
    {
      ...(labels.length > 0 && { labels: Object.fromEntries(labels) }),
      ...(groups.length > 0 && { groups: groups.slice(0, LIMIT.identityGroups) }),
      ...(omitted > 0 && { omitted }),
    },
    "identity",
  );
}

export function listIgnoredNames({ labels = {}, names = [] }: IgnoredLabels): string[] {
  return [...Object.keys(labels), ...names].sort();
}

/** The labels that name a service are kept first. Short names follow, because people rather than tools choose them. */
function rank(key: string): number {
  return /^(?:dcos\.(?:framework|task)$|com\.docker\.compose\.)/.test(key) ? 0 : key.length;
}

const labelsField = maybe(textRecord(text(LIMIT.identityWord, 0), LIMIT.identityLabels));
const omittedField = maybe(integer(1, Number.MAX_SAFE_INTEGER));
const parseIdentity = object<Identity>({
  labels: labelsField,
  groups: maybe(textSet(text(LIMIT.identityWord), LIMIT.identityGroups)),
  omitted: omittedField,
  ignored: maybe(
    object<IgnoredLabels>({
      labels: labelsField,
      names: maybe(textSet(text(LIMIT.identityWord), LIMIT.ignoredNames)),
      omitted: omittedField,
    }),
  ),
  isOneOff: maybe(flag),
  isUnprepared: maybe(flag),
});

/** The identities in use, by hash. The replicas of a service arrive from different nodes, in any order. */
const shared = new Map<number, WeakRef<Identity>>();
const collected = new FinalizationRegistry<number>((hash) => {
  if (shared.get(hash)?.deref() === undefined) shared.delete(hash);
});

/** Validates an identity. Equal identities yield the same object. */
export const identityShape: Parser<Identity> = (value, at) => {
  const identity = parseIdentity(value, at);
  const hash = Bun.hash.xxHash32(JSON.stringify(identity));
  const known = shared.get(hash)?.deref();
  if (known !== undefined) return Bun.deepEquals(known, identity, true) ? known : identity;
  shared.set(hash, new WeakRef(identity));
  collected.register(identity, hash);
  return identity;
};
