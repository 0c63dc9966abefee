import { readFileSync } from "node:fs";
import { Pebble } from "../support/l7lb/pebble.ts";
import type { SystemdHost } from "./systemd-host.ts";
import { GATEWAY, type SystemdLan } from "./systemd-lan.ts";

const AUTHORITIES = "/etc/ssl/pebble.pem";

/** Pebble on the gateway of a {@link SystemdLan}, in the place of Let's Encrypt. */
export interface LanAuthority {
  /** The options with which `dcos-net publish` uses this CA. */
  readonly options: string;
  readonly pebble: Pebble;
  /** Makes a hostname resolve to the load balancer, for the CA and for the hosts. */
  addHostname(name: string): Promise<void>;
  stop(): void;
}

/** Starts the CA, and makes the existing hosts trust its API and, as `curl` does, the certificates that it issues. */
export async function startAuthority(lan: SystemdLan, balancer: SystemdHost): Promise<LanAuthority> {
  const pebble = new Pebble();
  try {
    await pebble.start(80, [], { network: { pid: lan.gateway.pid, address: GATEWAY } });
    await lan.gateway.write(AUTHORITIES, readFileSync(pebble.authorities, "utf8"));
    const root = await lan.gateway.script(
      `curl --fail --silent --show-error --cacert ${AUTHORITIES} ${pebble.rootUrl}`,
    );
    for (const host of lan.hosts) {
      await host.write(AUTHORITIES, readFileSync(pebble.authorities, "utf8"));
      await host.must(`mkdir -p /etc/ssl/certs; echo '${root}' >>/etc/ssl/certs/ca-certificates.crt`);
    }
  } catch (error) {
    pebble.stop();
    throw error;
  }
  return {
    options: `--acme ${pebble.directory} --acme-ca ${AUTHORITIES}`,
    pebble,
    addHostname: (name) => lan.addRecord(name, balancer.address),
    stop: () => pebble.stop(),
  };
}
