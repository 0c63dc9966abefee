import type { Role } from "../host/settings/node.ts";
import { tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import type { Files } from "../lib/files.ts";
import { isObject } from "../lib/object.ts";

/** The DC/OS host configuration directory. */
const ETC = "/opt/mesosphere/etc";
const ROLES = "/etc/mesosphere/roles";
const OWN_ADDRESS = "/var/lib/dcos/navstar/ip";
const TOKEN = "/run/dcos/etc/dcos-net_auth.env";
/** The CA certificates that DC/OS components use to authenticate each other. */
const CA_BUNDLE = "/run/dcos/pki/CA/ca-bundle.crt";
const DAEMON_CONFIG = `${ETC}/dcos-net.config.d`;

/** A host's network configuration, read from the DC/OS files. */
export interface DcosNode {
  readonly role: Role;
  /** The IPv4 address that identifies the host to the masters. */
  readonly address: string;
  readonly masters: readonly string[];
  readonly overlay: {
    /** The directory in which the Mesos overlay module writes CNI configurations. */
    readonly cniDir: string;
    readonly leases: string;
    /** MTU of bridges and containers. */
    readonly mtu: number;
  };
  readonly dns: {
    readonly upstreams: readonly string[];
    readonly forwardZones: Readonly<Record<string, readonly string[]>>;
    /**
     * True if the DNS server listens on all host addresses, as it does on masters, and not only on its dedicated
     * addresses.
     */
    readonly listensOnAllAddresses: boolean;
  };
  /** The address range for named virtual IPs. Undefined for the DC/OS default. */
  readonly vipPool: string | undefined;
  /** The `Authorization` header for Mesos, if required. */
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
  if (tryParseIp(address)?.family !== 4) throw missingValueError(OWN_ADDRESS, "this host's address");
  const masters = asStringList(readJsonFile(files, `${ETC}/master_list`));
  if (masters.length === 0) throw missingValueError(`${ETC}/master_list`, "the addresses of the masters");
  const name = role === "master" ? "agent-master.json" : "agent.json";
  const module = asObject(readJsonFile(files, `${ETC}/overlay/config/${name}`));
  const dns = asObject(readJsonFile(files, `${ETC}/dcos-dns.json`));
  const token = /^SERVICE_AUTH_TOKEN=["']?([^"'\n]+)/m.exec(readTextFile(files, TOKEN) ?? "")?.[1];
  return {
    role,
    address,
    masters,
    overlay: {
      cniDir: nonEmptyString(module["cni_dir"]) ?? `${ETC}/dcos/network/cni`,
      leases: nonEmptyString(module["cni_data_dir"]) ?? "/var/run/dcos/cni/networks",
      mtu: Number(asObject(module["network_config"])["overlay_mtu"] ?? 1420),
    },
    dns: {
      upstreams: asStringList(dns["upstream_resolvers"]),
      forwardZones: Object.fromEntries(
        Object.entries(asObject(dns["forward_zones"])).map(([zone, servers]) => [zone, asStringList(servers)]),
      ),
      listensOnAllAddresses: role === "master" && dns["bind_interface"] === undefined,
    },
    vipPool: readVipPool(files),
    token: token === undefined ? undefined : `token=${token}`,
    tls: files.stat(`${DAEMON_CONFIG}/tls.config`) !== undefined,
    caFile: files.stat(CA_BUNDLE) === undefined ? undefined : CA_BUNDLE,
  };
}

function readRole(files: Files): Role {
  const roles = files.list(ROLES);
  if (roles.includes("master")) return "master";
  if (roles.some((role) => role.startsWith("slave"))) return "agent";
  throw new NetError("not-found", {
    tried: "find DC/OS on this host",
    said: `${ROLES} contains no role`,
    remedy: "run this command on a DC/OS 1.11 to 2.2 master or agent; on other hosts, use `dcos-net join`",
  });
}

/** Extracts the two pool boundaries from configuration files in Erlang term syntax. */
function readVipPool(files: Files): string | undefined {
  const text = files
    .list(DAEMON_CONFIG)
    .sort()
    .map((name) => readTextFile(files, `${DAEMON_CONFIG}/${name}`) ?? "")
    .join("\n");
  const [min, max] = ["min_named_ip", "max_named_ip"].map((key) =>
    new RegExp(`\\{\\s*${key}\\s*,\\s*\\{([\\d,\\s]+)\\}`)
      .exec(text)?.[1]
      ?.split(",")
      .map((part) => part.trim())
      .join("."),
  );
  return min === undefined || max === undefined ? undefined : `${min}-${max}`;
}

/** Returns undefined if the file does not exist. */
export function readTextFile(files: Files, path: string): string | undefined {
  const bytes = files.read(path);
  return bytes === undefined ? undefined : new TextDecoder().decode(bytes);
}

function readJsonFile(files: Files, path: string): unknown {
  const text = readTextFile(files, path);
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch {
    throw new NetError("invalid", {
      tried: `read ${path}`,
      said: "the file is not valid JSON",
      remedy: "repair or restore the file",
    });
  }
}

function asObject(value: unknown): Readonly<Record<string, unknown>> {
  return isObject(value) ? value : {};
}

function asStringList(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((each) => typeof each === "string") : [];
}

function nonEmptyString(value: unknown): string | undefined {
  return typeof value === "string" && value !== "" ? value : undefined;
}

function missingValueError(path: string, what: string): NetError {
  return new NetError("not-found", {
    tried: `read ${path}`,
    said: `the file does not contain ${what}`,
    remedy: "add the value in the format that DC/OS uses, then rerun this command",
  });
}
