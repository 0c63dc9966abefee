import { release } from "node:os";
import { basename, dirname } from "node:path";
import type { Kernel } from "../../kernel/kernel.ts";
import type { LedgerStore } from "../../kernel/packet-path/drift/chain-ledger.ts";
import { linuxFiles } from "../../kernel/system/file.ts";
import { systemClock } from "../../lib/clock.ts";
import { type ProfileSetting, profileOf } from "../../lib/dcos/profile.ts";
import type { DataplaneFactories } from "../choose-dataplane.ts";
import type { IsExclusive } from "../dataplane.ts";
import { openNftablesDataplane } from "./nftables.ts";
import { ensureRootCgroup } from "./socket-resources.ts";

const loadIpvs = () => require("./ipvs.ts") as typeof import("./ipvs.ts");

/** The agent settings that data planes use. */
interface DataplaneSettings extends ProfileSetting {
  readonly l4lb_cgroup: string;
  readonly l4lb_bpf_dir: string;
  readonly l4lb_cni_dir: string;
  readonly dcos_ipset: string;
}

/**
 * Returns the data planes that the settings allow, in order of preference (see README.md).
 * `onSetProblem` receives IP set errors in the DC/OS mode.
 */
export function createDataplaneFactories(
  settings: DataplaneSettings,
  onSetProblem: (problem: string | undefined) => void = () => {},
  isExclusive?: IsExclusive,
  ledgers?: LedgerStore,
): DataplaneFactories {
  const { l4lb_cgroup: cgroup, l4lb_bpf_dir: pins, l4lb_cni_dir: directory } = settings;
  const socket = () => {
    const { openSocketDataplane } = require("./socket.ts") as typeof import("./socket.ts");
    const paths = { bpffs: dirname(pins), directory: basename(pins) };
    return openSocketDataplane({ ...paths, cgroup: cgroup === "" ? ensureRootCgroup() : cgroup }, isExclusive);
  };
  const options = {
    release: release(),
    random: Math.random,
    isExclusive,
    ledgers,
    namespaces: { files: linuxFiles, directory },
  };
  if (profileOf(settings).matchesDaemon) {
    const dcos = { hasSets: settings.dcos_ipset === "on", onSetProblem };
    return new Map([["ipvs", (kernel: Kernel) => loadIpvs().openIpvsDataplane(kernel, { ...options, dcos })]]);
  }
  const ipvs = (kernel: Kernel) => loadIpvs().openIpvsDataplane(kernel, options);
  return new Map([
    ["nftables", (kernel: Kernel) => openNftablesDataplane(kernel, systemClock, isExclusive, ledgers)],
    ["socket", socket],
    ["ipvs", ipvs],
  ]);
}
