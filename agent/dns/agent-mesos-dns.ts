import { MESOS_DNS_PORT } from "../../dns/agent-dns.ts";
import { type MesosDnsConfig, readMesosDnsConfig } from "../../dns/mesos/config.ts";
import type { Config } from "../../host/config.ts";
import { NetError } from "../../lib/error.ts";
import { readTextFile } from "../../lib/text-file.ts";
import { wordsOf } from "../../lib/words.ts";

/** What agents of DC/OS get there (gen/dcos-config.yaml). */
const DCOS = {
  port: MESOS_DNS_PORT,
  refreshSeconds: 30,
  // Other nodes keep answers for as long as this: names of tasks and of the leader are to be right there soon.
  ttl: 5,
  domain: "mesos",
  listener: "0.0.0.0",
  IPSources: ["host", "netinfo"],
  // The agent's own server asks others; this one is asked for its own names only.
  externalOn: false,
} as const;

/** Configuration of the Mesos-DNS that an agent is: the file of the setting, or that of DC/OS with the masters of
 *  `mesos_master`. Throws a NetError `invalid` or `not-found`. */
export function agentMesosDns(config: Config, nowSeconds: number): MesosDnsConfig {
  const { mesos_dns_file: path, mesos_master: masters } = config;
  if (path !== "") {
    const content = readTextFile(path);
    if (content === undefined) {
      const remedy = "write it, or leave the setting mesos_dns_file empty";
      throw new NetError("not-found", { tried: `read ${path}`, said: "there is no such file", remedy });
    }
    return readMesosDnsConfig(content, path, nowSeconds);
  }
  if (masters === "") {
    const said = "it isn't known where the Mesos masters are";
    throw new NetError("invalid", { tried: "make the names of Mesos-DNS", said, remedy: "set mesos_master" });
  }
  const place = masters.startsWith("zk://") ? { zk: masters } : { masters: hostPorts(masters) };
  const https = masters.startsWith("https:") || (masters.startsWith("zk://") && config.mesos_scheme === "https");
  const text = JSON.stringify({ ...DCOS, ...place, mesosHTTPSOn: https, CACertFile: config.mesos_ca_file });
  return readMesosDnsConfig(text, "the setting mesos_master", nowSeconds);
}

/** `http://10.0.0.5:5050` as `10.0.0.5:5050`. */
function hostPorts(urls: string): string[] {
  return wordsOf(urls).flatMap((url) => URL.parse(url)?.host ?? []);
}
