import { type EnsembleUrl, parseEnsembleUrl } from "../../lib/clients/ensemble-url.ts";
import { NetError } from "../../lib/error.ts";

const TRIED = "use the ZooKeeper URL";

/**
 * Parses the store URL, `zk://[user:password@]host[:port],…/path`. If the URL is malformed, throws a NetError `invalid`
 * whose message omits the password.
 */
export function parseZooKeeperUrl(text: string): EnsembleUrl {
  if (/\?(?:ca|cert|key)=[^@]*$/.test(text))
    throw new NetError("invalid", {
      tried: TRIED,
      reason: "the ZooKeeper client has no TLS",
      remedy: "use etcd instead",
    });
  return parseEnsembleUrl(text, {
    scheme: "zk",
    tried: TRIED,
    remedy:
      "use a URL such as zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net, with letters, digits, '_', '.' and '-' " +
      "in the path",
    segment: /^[\w.-]+$/,
    host: /^[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?$/,
  });
}

/**
 * Replaces the DC/OS names `zk-1.zk` to `zk-5.zk` with the addresses of all masters, so that the store follows replaced
 * masters and is reachable without DNS.
 */
export function withDcosMasters(url: EnsembleUrl, masters: readonly string[]): EnsembleUrl {
  const servers = url.servers.flatMap((server) => {
    const port = /^zk-[1-5]\.zk:(\d+)$/.exec(server)?.[1];
    return port === undefined || masters.length === 0 ? server : masters.map((master) => `${master}:${port}`);
  });
  return { ...url, servers: [...new Set(servers)] };
}
