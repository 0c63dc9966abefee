import { statSync } from "node:fs";
import { hostname } from "node:os";
import { validateStore } from "../../cluster/allocation/open-store.ts";
import { parseMasterAddresses } from "../../cluster/dcos/master-list.ts";
import { selectOwnAddresses } from "../../cluster/membership/own-address.ts";
import { parseSeeds } from "../../cluster/membership/seeds.ts";
import { loadOverlayNetwork } from "../../cluster/prepare.ts";
import { readCluster } from "../../cluster/static/nodes.ts";
import { openKeyring } from "../../cluster/trust/secret.ts";
import { checkMesosUrls } from "../../inventory/adapters/mesos/create.ts";
import { equalIp, tryParseIp } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { splitWords } from "../../lib/text/words.ts";
import { warnAboutMissingFiles } from "../check.ts";
import type { Config } from "../config/config.ts";
import { CORE_SETTINGS, type Key } from "../config/schema.ts";
import type { CheckContext } from "../feature.ts";
import { isAlive } from "../host/process.ts";
import { listBoundSockets } from "../host/socket-table.ts";
import { readStatus } from "../status/status-file.ts";
import { parseExhibitorUrl } from "./exhibitor.ts";

export function listClusterChecks(context: CheckContext): (() => unknown)[] {
  const { config, kernel, files, log, isStatic } = context;
  const common = [
    () => checkDirectory(config, "run_dir"),
    () => checkDirectory(config, "state_dir"),
    () => checkMesosUrls(config),
    () => warnAboutMissingFiles(context, ["mesos_ca_file", "mesos_token_file", "mesos_cert_file", "mesos_key_file"]),
    () => warnAboutMissingFiles(context, ["nomad_ca_file", "nomad_token_file", "nomad_cert_file", "nomad_key_file"]),
  ];
  if (isStatic) return [...common, () => checkNodesFile(context)];
  const { advertise_address: advertise } = config;
  return [
    ...common,
    () => openKeyring(config, files, log),
    () => parseSeeds(config.join, config.gossip_port),
    () => parseMasterAddresses(splitWords(config.dcos_masters)),
    () => config.dcos_exhibitor !== "" && parseExhibitorUrl(config.dcos_exhibitor),
    () => validateStore(config.overlay_store),
    () => isMaster(context) && loadOverlayNetwork(config, log),
    () => advertise !== "" && selectOwnAddresses(kernel, { advertise, peerAddresses: [] }),
    () => checkGossipEndpoint(context),
  ];
}

function checkNodesFile({ config, files, log }: CheckContext): void {
  const { nodes_file: path, cluster_secret_file: secretFile } = config;
  if (secretFile === "" && path === CORE_SETTINGS.nodes_file.fallback && files.stat(path) === undefined) {
    throw new NetError("not-found", {
      tried: "find this host's cluster",
      reason: "the host has not been set up",
      remedy: `run \`dcos-net init\` or \`dcos-net join\`; for a static cluster, create ${path}`,
    });
  }
  readCluster(path, config.node || hostname(), config, log);
}

/** A promoted node is a master regardless of its `role` setting. */
function isMaster({ config, files }: CheckContext): boolean {
  return config.role === "master" || readStatus(files, config.run_dir)?.cluster?.leader !== undefined;
}

function checkDirectory(config: Config, key: "run_dir" | "state_dir"): void {
  if (statSync(config[key], { throwIfNoEntry: false })?.isDirectory() === false) {
    throw settingError(key, `${config[key]} is not a directory`);
  }
}

function checkGossipEndpoint({ config, kernel, files, log }: CheckContext): void {
  const { gossip_address: text, gossip_port: port } = config;
  const ip = tryParseIp(text);
  if (ip === undefined || (ip.value !== 0n && !kernel.addresses().some(({ address }) => equalIp(address.ip, ip)))) {
    throw settingError("gossip_address", `${JSON.stringify(text)} is not an address of this host`);
  }
  const status = readStatus(files, config.run_dir);
  if (status !== undefined && isAlive(status.process)) {
    // The port may be bound by the running agent, which releases the port when it restarts. Skip the check if that
    // agent uses this port.
    if ((status.settings?.values.gossip_port?.value ?? CORE_SETTINGS.gossip_port.fallback) === port) return;
  }
  const isBound = [...listBoundSockets(files, "udp"), ...listBoundSockets(files, "tcp")].some(
    (socket) => socket.port === port && (ip.value === 0n || socket.ip.value === 0n || equalIp(socket.ip, ip)),
  );
  if (!isBound) return;
  if (status !== undefined) throw settingError("gossip_port", `port ${port} is in use`);
  // Without a status file, only warn. If run_dir has changed, an agent that still uses the previous run directory may
  // hold the port.
  log.warn("odd settings", { problem: `gossip_port: port ${port} is in use` });
}

function settingError(key: Key, reason: string): NetError {
  return new NetError("invalid", { tried: `use the setting ${key}`, reason });
}
