import * as v from "valibot";
import type { Config } from "../../agent/config/config.ts";
import type { MigrationMode } from "../../agent/config/dcos.ts";
import { CORE_SETTINGS, type Key } from "../../agent/config/schema.ts";
import { VIPS_SETTINGS } from "../../l4lb/agent/settings.ts";
import { DCOS_VIP_POOL } from "../../lib/dcos/config.ts";
import { ALL_MASTERS } from "../../lib/dcos/names.ts";
import { MIGRATED_GOSSIP_PORT } from "../../lib/dcos/ports.ts";
import { ETC } from "./dcos-files.ts";
import { address, DcosKeys, flag, type KeyOutcome, port } from "./dcos-keys.ts";
import { type DcosNode, TOKEN_FILE } from "./dcos-node.ts";
import { deriveDnsSettings } from "./dns-settings.ts";

/** Files that the agent reads after the migration. */
export const AGENT_PATHS = {
  secret: "/etc/dcos-net/secret",
  network: "/etc/dcos-net/overlay-network.json",
} as const;

// The agent replaces these names and ALL_MASTERS with the current masters, so the settings outlive any master.
const STORE_URL = `zk://${[1, 2, 3, 4, 5].map((number) => `zk-${number}.zk:2181`).join(",")}/dcos-net`;

export type GivenSettings = Partial<Readonly<Record<Key, string | number>>>;

/** The inputs of {@link deriveSettings} that are not in the DC/OS files. */
export interface MigrationChoices {
  readonly mode: MigrationMode;
  /** In the full mode, makes the agent adopt the daemon's IPVS services, so that their connections stay open. */
  readonly keepsIpvs: boolean;
  /** True if the host was migrated without a publisher, so that the agent already uses the daemon's port. */
  readonly keepsGossipPort: boolean;
  /** The first directory in the Mesos CNI plugin search path. */
  readonly plugins: string;
}

export interface Derivation {
  readonly settings: GivenSettings;
  /** What becomes of each key in the DC/OS configuration. */
  readonly keys: readonly KeyOutcome[];
}

/** Settings of the daemon's libraries, and its timers and buffer sizes. */
const DAEMON_TUNING = [
  /^(lashup|mnesia|telemetry|kernel|lager|erldns|prometheus|setup|ssl)\./,
  /^dcos_\w+\.\w*(timeout|interval|period)/,
  /^dcos_\w+\.(killer|long_\w+|handler_limit|udp_recbuf|mesos_resolvers|update_node_info)$/,
];

/** Translates the DC/OS configuration into agent settings. Throws a NetError `invalid` for a malformed value. */
export function deriveSettings(node: DcosNode, choices: MigrationChoices): Derivation {
  const keys = new DcosKeys(node.config);
  const settings: Partial<Config> = {
    migration_mode: choices.mode,
    ...deriveMembership(keys, node, choices),
    ...deriveOverlay(keys, node, choices),
    ...deriveMesos(keys, node),
    ...deriveDnsSettings(keys),
    ...deriveVips(keys, choices),
    ...deriveApi(keys),
  };
  keys.markOthers(/^DCOS_NET_WATCHDOG$/, "kept", "read by the watchdog");
  keys.markOthers(/^SEARCH$/, "kept", "read by the resolv.conf generator");
  keys.markOthers(/^overlay\./, "kept", "read by the Mesos overlay module");
  keys.markOthers(/^dcos_net\.(dist|epmd)_port$|^(client|server)\./, "kept", "read by the publisher");
  keys.markOthers(/^DCOS_NET_CLUSTER_IDENTITY$/, "kept", "read by the publisher; the agent uses the cluster secret");
  for (const pattern of DAEMON_TUNING) keys.markOthers(pattern, "unused", "tunes the DC/OS daemon only");
  return { settings, keys: keys.outcomes() };
}

/** Returns true if the Mesos overlay module allocates subnets and the daemon connects them. */
export function hasOverlay({ config }: DcosNode): boolean {
  return isOverlayEnabled(new DcosKeys(config));
}

/** Returns true if the daemon provides virtual IPs. */
export function hasVips({ config }: DcosNode): boolean {
  return isLoadBalancerEnabled(new DcosKeys(config));
}

function deriveMembership(keys: DcosKeys, node: DcosNode, choices: MigrationChoices): Partial<Config> {
  const { role, address, masters } = node;
  keys.mark("dcos_net.is_master", "carried", "role");
  const source = "list" in masters ? "dcos_masters" : "dcos_exhibitor";
  keys.markOthers(/^(MASTER_SOURCE|MASTER_LIST_FILE|EXHIBITOR_URI|EXHIBITOR_ADDRESS)$/, "carried", source);
  return {
    role,
    cluster_secret_file: AGENT_PATHS.secret,
    advertise_address: address,
    ...(!choices.keepsGossipPort && { gossip_port: MIGRATED_GOSSIP_PORT }),
    ...("list" in masters ? { dcos_masters: masters.list.join(",") } : { dcos_exhibitor: masters.exhibitor }),
    overlay_store: STORE_URL,
  };
}

function isOverlayEnabled(keys: DcosKeys): boolean {
  return keys.carry("dcos_overlay.enable_overlay", flag, "dcos_overlay") !== false;
}

function deriveOverlay(keys: DcosKeys, { role }: DcosNode, { mode, plugins }: MigrationChoices): Partial<Config> {
  const path = (key: string, setting: string) => keys.carry(`overlay.${key}`, v.string(), setting) || undefined;
  const isEnabled = isOverlayEnabled(keys);
  if (keys.carry("dcos_overlay.enable_ipv6", flag, "the overlay definitions") === false) {
    const detail = "IPv6 overlays stay disabled, but the tunnel gets an IPv6 address if the kernel supports IPv6";
    keys.mark("dcos_overlay.enable_ipv6", "lost", detail);
  }
  return {
    ...(!isEnabled && { dcos_overlay: "off" }),
    cni_dir: path("cni_dir", "cni_dir") ?? `${ETC}/dcos/network/cni`,
    // DC/OS 1.11.0 to 1.11.3 do not set this key, so host-local uses its default directory.
    data_dir: path("cni_data_dir", "data_dir") ?? CORE_SETTINGS.data_dir.fallback,
    overlay_mtu: keys.carry("overlay.overlay_mtu", port, "overlay_mtu") ?? 1420,
    // Docker already has its own network for each overlay, with containers attached.
    docker: "off",
    ...(role === "master" && isEnabled && { overlay_network_file: AGENT_PATHS.network }),
    ...(role === "agent" && mode === "full" && { dcos_plugin_dir: plugins }),
  };
}

function deriveMesos(keys: DcosKeys, { role, address, token, tls, caFile }: DcosNode): Partial<Config> {
  const mesosPort = keys.carry("dcos_net.mesos_port", port, role === "master" ? "mesos_master" : "mesos_agent");
  const isPolling = keys.carry("dcos_l4lb.agent_polling_enabled", flag, "mesos_agent") !== false;
  if (role === "agent" && !isPolling) {
    keys.mark("dcos_l4lb.agent_polling_enabled", "lost", "the agent always publishes this host's backends");
  }
  const file = (key: string, setting: string) => keys.carry(`client.${key}`, v.string(), setting);
  const [ca = caFile, cert] = [file("cacertfile", "mesos_ca_file"), file("certfile", "mesos_cert_file")];
  const scheme = tls ? "https" : "http";
  const key = file("keyfile", "mesos_key_file") ?? cert;
  return {
    ...(role === "master"
      ? { mesos_master: `${scheme}://${ALL_MASTERS}:${mesosPort ?? 5050}` }
      : { mesos_agent: `${scheme}://${address}:${mesosPort ?? 5051}` }),
    ...(token !== undefined && { mesos_token_file: TOKEN_FILE }),
    ...(tls && { mesos_scheme: "https" }),
    ...(tls && ca !== undefined && { mesos_ca_file: ca }),
    ...(cert !== undefined && key !== undefined && { mesos_cert_file: cert, mesos_key_file: key }),
  };
}

function isLoadBalancerEnabled(keys: DcosKeys): boolean {
  const switches = ["enable_lb", "enable_networking"].map((key) => keys.carry(`dcos_l4lb.${key}`, flag, "l4lb"));
  return !switches.includes(false);
}

function deriveVips(keys: DcosKeys, { mode, keepsIpvs }: MigrationChoices): Partial<Config> {
  const range = (suffix: "" | "6"): string => {
    const setting = `l4lb_pool${suffix}` as const;
    const defaults = (suffix === "" ? DCOS_VIP_POOL : VIPS_SETTINGS.l4lb_pool6.fallback).split("-");
    const end = (name: string, index: number) =>
      keys.carry(`dcos_l4lb.${name}_named_ip${suffix}`, address, setting) ?? defaults[index];
    return ["min", "max"].map(end).join("-");
  };
  const [pool, pool6] = [range(""), range("6")];
  const hasIpv6 = keys.carry("dcos_l4lb.enable_ipv6", flag, "l4lb_pool6") !== false;
  const cniDir = keys.carry("dcos_l4lb.cni_dir", v.string(), "l4lb_cni_dir");
  const hasSets = keys.carry("dcos_l4lb.ipset_enabled", flag, "dcos_ipset") !== false;
  const isEnabled = isLoadBalancerEnabled(keys);
  return {
    ...(isEnabled ? (mode === "dcos" || keepsIpvs) && { l4lb: "ipvs" } : { l4lb: "off" }),
    ...(!hasSets && { dcos_ipset: "off" }),
    l4lb_pool: pool,
    l4lb_pool6: hasIpv6 ? pool6 : "",
    ...(cniDir !== undefined && { l4lb_cni_dir: cniDir }),
  };
}

function deriveApi(keys: DcosKeys): Partial<Config> {
  const ip = keys.carry("dcos_rest.ip", address, "api_address");
  const apiPort = keys.carry("dcos_rest.port", port, "api_port");
  if (keys.carry("dcos_rest.enable_rest", flag, "api_address") === false) {
    keys.mark("dcos_rest.enable_rest", "lost", "the API stays available on loopback, because dcos-net commands use it");
    return {};
  }
  return { ...(ip !== undefined && { api_address: ip }), ...(apiPort !== undefined && { api_port: apiPort }) };
}
