import * as v from "valibot";
import type { Role } from "../../agent/config/node.ts";
import { tryParseIp } from "../../lib/address.ts";
import { DCOS_ROLES } from "../../lib/dcos/names.ts";
import { NetError } from "../../lib/error.ts";
import type { Files } from "../../lib/storage/files.ts";
import {
  type DcosConfig,
  ETC,
  readDcosConfig,
  readEnvironmentFile,
  readJsonFile,
  readTextFile,
  TLS_CONFIG,
} from "./dcos-files.ts";
import { address as ipAddress } from "./dcos-keys.ts";

const OWN_ADDRESS = "/var/lib/dcos/navstar/ip";
const MASTER_LIST = `${ETC}/master_list`;
/** A preparation step of the DC/OS unit writes a new Mesos token here before each start. */
export const TOKEN_FILE = "/run/dcos/etc/dcos-net_auth.env";
/** The CA certificates that DC/OS components use to authenticate each other. */
const CA_BUNDLE = "/run/dcos/pki/CA/ca-bundle.crt";

/** A static list of addresses, or the URL of Exhibitor's cluster status. */
export type MasterSource = { readonly list: readonly string[] } | { readonly exhibitor: string };

/** A host's network configuration, read from the DC/OS files. */
export interface DcosNode {
  readonly role: Role;
  /** The IPv4 address that identifies the host to the masters. */
  readonly address: string;
  readonly masters: MasterSource;
  readonly config: DcosConfig;
  /** The token for Mesos, if Mesos requires one. */
  readonly token: string | undefined;
  /** True if Mesos uses TLS. */
  readonly tls: boolean;
  /** Path of the CA bundle for verifying Mesos, if one exists. */
  readonly caFile: string | undefined;
}

/** Reads the DC/OS configuration. Throws `not-found` if this is not a DC/OS host, or `invalid` for a malformed file. */
export function readDcosNode(files: Files): DcosNode {
  const role = readRole(files);
  const address = readTextFile(files, OWN_ADDRESS)?.trim() ?? "";
  if (tryParseIp(address)?.family !== 4) {
    throw new NetError("not-found", {
      tried: `read ${OWN_ADDRESS}`,
      reason: "the file does not contain this host's address",
      remedy: "the DC/OS daemon writes the file at its first start; run `systemctl start dcos-net`, then try again",
    });
  }
  const config = readDcosConfig(files, role === "master");
  return {
    role,
    address,
    masters: readMasterSource(files, config),
    config,
    token: new Map(readEnvironmentFile(files, TOKEN_FILE)).get("SERVICE_AUTH_TOKEN") || undefined,
    tls: files.stat(TLS_CONFIG) !== undefined,
    caFile: files.stat(CA_BUNDLE) === undefined ? undefined : CA_BUNDLE,
  };
}

function readRole(files: Files): Role {
  const roles = files.list(DCOS_ROLES);
  if (roles.includes("master")) return "master";
  if (roles.some((role) => role.startsWith("slave"))) return "agent";
  throw new NetError("not-found", {
    tried: "find DC/OS on this host",
    reason: `${DCOS_ROLES} contains no role`,
    remedy: "run this command on a DC/OS 1.11 to 2.2 master or agent; on other hosts, use `dcos-net join`",
  });
}

function readMasterSource(files: Files, config: DcosConfig): MasterSource {
  const variable = (name: string): string => String(config.get(name)?.value ?? "");
  const source = variable("MASTER_SOURCE") || "master_list";
  if (source === "master_list") {
    const path = variable("MASTER_LIST_FILE") || MASTER_LIST;
    const list = v.safeParse(v.pipe(v.array(ipAddress), v.nonEmpty()), readJsonFile(files, path));
    if (!list.success) throw missingValueError(path, "the addresses of the masters");
    return { list: list.output };
  }
  const urls: Readonly<Record<string, string>> = {
    exhibitor_uri: variable("EXHIBITOR_URI"),
    exhibitor: `http://${variable("EXHIBITOR_ADDRESS")}:8181/exhibitor/v1/cluster/status`,
  };
  const exhibitor = urls[source] ?? "";
  if (URL.canParse(exhibitor)) return { exhibitor };
  throw missingValueError(config.get("MASTER_SOURCE")?.file ?? ETC, "a valid MASTER_SOURCE and Exhibitor address");
}

function missingValueError(path: string, what: string): NetError {
  return new NetError("not-found", {
    tried: `read ${path}`,
    reason: `the file does not contain ${what}`,
    remedy: "add the value in the format that DC/OS uses, then rerun this command",
  });
}
