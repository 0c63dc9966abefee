import { tryParseIp } from "../../../lib/address.ts";
import { type EnsembleUrl, parseEnsembleUrl } from "../../../lib/clients/ensemble-url.ts";
import { integerInRange, readMember, stringOrUndefined } from "../../../lib/formats/lenient-json.ts";

/**
 * Parses a Mesos `--zk` or `--master` URL: `zk://[user:password@]host[:port],…/path`. Throws a NetError `invalid` that
 * omits the password.
 */
export function parseZooKeeperUrl(text: string): EnsembleUrl {
  return parseEnsembleUrl(text, {
    scheme: "zk",
    tried: "read the ZooKeeper address of the Mesos masters",
    remedy: "use the value of the masters' --zk flag, such as zk://host1:2181,host2:2181/mesos",
    segment: /./,
    host: /^[\w.-]+$/,
  });
}

/** Returns the master znodes in sequence order, ignoring other children such as `log_replicas`. */
export function candidatesAmong(children: readonly string[]): string[] {
  return children.filter((name) => /^json\.info_\d{10}$/.test(name)).sort();
}

/** Returns the leader's znode, which has the lowest sequence number, if any. */
export function leadingCandidate(children: readonly string[]): string | undefined {
  return candidatesAmong(children)[0];
}

/** Returns the base URL from a JSON MasterInfo, or undefined if it has no address. */
export function masterBase(info: unknown, scheme: "http" | "https"): string | undefined {
  const [, pidHost, pidPort] = /@\[?([^\]]+?)\]?:(\d+)$/.exec(stringOrUndefined(readMember(info, "pid")) ?? "") ?? [];
  const host = stringOrUndefined(readMember(info, "address", "ip")) ?? pidHost;
  const port = integerInRange(readMember(info, "address", "port"), 1, 65_535) ?? integerInRange(pidPort, 1, 65_535);
  const ip = tryParseIp(host ?? "");
  if (ip === undefined || port === undefined) return undefined;
  return `${scheme}://${ip.family === 6 ? `[${host}]` : host}:${port}`;
}

/** Returns true if candidates exist but all predate Mesos 0.24, which introduced JSON znodes. */
export function onlyOldCandidates(children: readonly string[]): boolean {
  const old = children.filter((name) => /^(info_)?\d{10}$/.test(name));
  return old.length > 0 && leadingCandidate(children) === undefined;
}
