import type { Config } from "../../agent/config/config.ts";
import { profileOf } from "../../lib/dcos/profile.ts";
import { NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { splitWords } from "../../lib/text/words.ts";
import { hasOwnIpSources, type MesosDnsConfig, readMesosDnsConfig } from "../mesos/config.ts";
import type { SourceRule } from "../mesos/records.ts";
import { MESOS_DNS_PORT } from "../mesos/zone.ts";

/** Defaults based on the DC/OS configuration (gen/dcos-config.yaml). */
const DCOS_DEFAULTS = {
  port: MESOS_DNS_PORT,
  refreshSeconds: 30,
  // A short TTL lets other nodes see task and leader changes quickly.
  ttl: 5,
  domain: "mesos",
  listener: "0.0.0.0",
  IPSources: ["host", "netinfo"],
  // The agent's main DNS server handles forwarding.
  externalOn: false,
} as const;

/**
 * Returns the embedded Mesos-DNS configuration: `mesos_dns_file` if set, otherwise the DC/OS defaults with the masters
 * from `mesos_master`. Throws a NetError `invalid` or `not-found`.
 */
export function loadEmbeddedMesosDnsConfig(config: Config, nowSeconds: number): MesosDnsConfig {
  const { mesos_dns_file: path, mesos_master: masters } = config;
  if (path !== "") {
    const content = readTextFile(path);
    if (content === undefined) {
      const remedy = "create the file, or leave the setting mesos_dns_file empty";
      throw new NetError("not-found", { tried: `read ${path}`, reason: "the file does not exist", remedy });
    }
    return readMesosDnsConfig(content, path, nowSeconds);
  }
  if (masters === "") {
    const reason = "no Mesos masters are configured";
    throw new NetError("invalid", { tried: "start Mesos-DNS", reason, remedy: "set mesos_master" });
  }
  const discovery = masters.startsWith("zk://") ? { zk: masters } : { masters: toHostPorts(masters) };
  const https = masters.startsWith("https:") || (masters.startsWith("zk://") && config.mesos_scheme === "https");
  const text = JSON.stringify({
    ...DCOS_DEFAULTS,
    ...discovery,
    mesosHTTPSOn: https,
    CACertFile: config.mesos_ca_file,
  });
  return readMesosDnsConfig(text, "the setting mesos_master", nowSeconds);
}

/** A migrated host, and a file with `IPSources`, keep the results of Mesos-DNS, although they can lead nowhere. */
export function selectSourceRule(config: Config, mesos: MesosDnsConfig): SourceRule {
  const isExplicit = config.mesos_dns_file !== "" && hasOwnIpSources(mesos);
  return isExplicit || profileOf(config).hasDcosServices ? "together" : "reachable";
}

/** Converts URLs such as `http://10.0.0.5:5050` to `10.0.0.5:5050`. */
function toHostPorts(urls: string): string[] {
  return splitWords(urls).flatMap((url) => URL.parse(url)?.host ?? []);
}
