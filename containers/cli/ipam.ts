import { resolve } from "node:path";
import { type Command, Option } from "commander";
import { EXIT } from "../../agent/cli/app.ts";
import { formatCount, type Line, show, table } from "../../agent/cli/output.ts";
import type { App } from "../../agent/feature.ts";
import { bootId } from "../../agent/host/process.ts";
import { findLostLeases } from "../../cni/lost-leases.ts";
import { listReclaimableLeases, reclaimAttachments } from "../../cni/reclaim.ts";
import type { ReleaseHost } from "../../cni/release.ts";
import { podmanFilePath } from "../../inventory/adapters/file/podman-files.ts";
import type { HeldLease } from "../../ipam/directory.ts";
import { selectUnlisted } from "../../ipam/gc.ts";
import { formatHolders, type HolderCount } from "../../ipam/holders.ts";
import type { Owner } from "../../ipam/lease.ts";
import { type RangeSet, rangeFor } from "../../ipam/range.ts";
import { type LeaseStore, openStore } from "../../ipam/store.ts";
import { computeUsage, listNetworks, type Usage } from "../../ipam/usage.ts";
import { formatIp } from "../../lib/address.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import { readDocument, syntaxForPath } from "../../lib/formats/document.ts";
import { DocumentError } from "../../lib/formats/encoding.ts";
import { readTextFile } from "../../lib/storage/text-file.ts";
import { findLeakedLeases } from "../leaked-leases.ts";
import { readConfiguredNetworks } from "./cni-networks.ts";
import { readDockerHolderNames, readDockerRanges } from "./docker-leases.ts";
import { type LeasePool, releaseLeaseHolders } from "./release-leases.ts";

const LOCK_WAIT_MS = 10_000;
const PODMAN_ID = /^[0-9a-f]{64}$/;

interface Options {
  readonly dataDir?: string;
  readonly cniDir?: string;
  readonly network?: string;
  readonly json?: boolean;
}

export function addIpam(program: Command, app: App): void {
  const ipam = program.command("ipam").description("inspect and clean up this node's address leases");
  withLeases(withRanges(ipam.command("show")))
    .description(
      "show each network's used, free and orphaned addresses, and the three containers with the most addresses",
    )
    .action((options: Options) => showUsage(app, options));
  withLeases(withRanges(ipam.command("check")))
    .description("check for invalid leases; exits 1 if any are found")
    .action((options: Options) => check(app, options));
  withLeases(ipam.command("gc"))
    .description("release addresses left by crashes and earlier boots")
    .requiredOption("--network <name>", "network name")
    .option("--valid <file>", "also release the addresses of attachments not listed in this file")
    .addOption(
      new Option("--leaked", "also release the addresses of overlay containers that no longer have a link").conflicts(
        "valid",
      ),
    )
    .option("--dry-run", "list the addresses without releasing them")
    .addHelpText(
      "after",
      `
The --valid file is a JSON list in the CNI format cni.dev/valid-attachments:
  [{"containerID": "…", "ifname": "eth0"}]
Releasing an address also removes its link, host ports and names. Without --valid or --leaked,
the command never releases the address of a running container.`,
    )
    .action((options: GcOptions) => runGarbageCollection(app, options));
}

function withLeases(command: Command): Command {
  return command
    .option("--data-dir <dir>", "lease directory (overrides the data_dir setting)")
    .option("--json", "print JSON");
}

function withRanges(command: Command): Command {
  return command
    .option("--network <name>", "filter by network")
    .option("--cni-dir <dir>", "CNI configuration directory (overrides the cni_dir setting)");
}

/** A lease directory and the address ranges configured for its networks. */
interface LeaseDirectory {
  readonly dataDir: string;
  readonly ranges: ReadonlyMap<string, readonly RangeSet[]>;
  /** One error message per invalid configuration file. */
  readonly problems: readonly string[];
}

function resolveLeaseDirectory(app: App, options: Options): LeaseDirectory {
  const { config } = app.settings();
  const dataDir = options.dataDir ?? config.data_dir;
  const { networks: all, problems } = readConfiguredNetworks(app.files, options.cniDir ?? config.cni_dir);
  const networksInDirectory = [...all.values()].filter((network) => network.dataDir === dataDir);
  return { dataDir, ranges: new Map(networksInDirectory.map(({ name, sets }) => [name, sets])), problems };
}

function openLeaseStore(app: App, dataDir: string, network: string): LeaseStore {
  const host = { kernel: () => app.kernel, files: app.files };
  const findLost = (held: readonly HeldLease[]) => findLostLeases(host, { dataDir, network }, held);
  return openStore(app.files, { dataDir, network, bootId: bootId(), lockWaitMs: LOCK_WAIT_MS, findLost });
}

/**
 * Returns all networks that have leases or a configuration. If `only` is set, returns just that network, or throws if
 * it is unknown.
 */
function selectNetworks(app: App, { dataDir, ranges }: LeaseDirectory, only: string | undefined): string[] {
  const all = [...new Set([...listNetworks(app.files, dataDir), ...ranges.keys()])].sort();
  if (only === undefined) return all;
  if (all.includes(only)) return [only];
  const reason =
    all.length === 0 ? `${dataDir} contains no networks` : `no such network (known networks: ${all.join(", ")})`;
  throw new NetError("not-found", {
    tried: `find network ${JSON.stringify(only)}`,
    reason,
    remedy: "see `dcos-net ipam show`",
  });
}

/** Inspects each network. An unreadable network is reported and skipped. */
function inspectEach<T>(app: App, names: readonly string[], inspect: (name: string) => T): T[] {
  return names.flatMap((name) => {
    try {
      return [inspect(name)];
    } catch (error) {
      if (!(error instanceof NetError)) throw error;
      app.out.note(`skipped: network ${JSON.stringify(name)}: ${error.reason ?? error.message}`);
      return [];
    }
  });
}

async function showUsage(app: App, options: Options): Promise<void> {
  const directory = resolveLeaseDirectory(app, options);
  for (const problem of directory.problems) app.out.note(`skipped: ${problem}`);
  const dockerRanges = readDockerRanges(app, directory.dataDir);
  const counted = inspectEach(app, selectNetworks(app, directory, options.network), (name) =>
    computeUsage(openLeaseStore(app, directory.dataDir, name), directory.ranges.get(name) ?? dockerRanges.get(name)),
  );
  const hasDockerLeases = counted.some(({ network, used }) => used > 0 && /\.docker6?$/.test(network));
  const names = hasDockerLeases ? await readDockerHolderNames(app) : new Map<string, string>();
  const usages = counted.map((usage) => addHolderNames(usage, names));
  show(app.out, options.json === true, usages.map(toJsonUsage), () => formatUsage(usages));
}

function addHolderNames(usage: Usage, names: ReadonlyMap<string, string>): Usage {
  const addName = (holder: HolderCount): HolderCount => {
    const name = names.get(holder.id);
    return name === undefined ? holder : { ...holder, name };
  };
  const sets = usage.sets.map((set) => ({ ...set, holders: set.holders.map(addName) }));
  return { ...usage, holders: usage.holders.map(addName), sets };
}

/** Converts sizes to strings, because IPv6 range sizes exceed the precision of JSON numbers. */
function toJsonUsage({ sets, ...rest }: Usage) {
  return { ...rest, sets: sets.map((set) => ({ ...set, size: String(set.size), free: String(set.free) })) };
}

function formatUsage(usages: readonly Usage[]): Line[] {
  if (usages.length === 0) return ["no leases or configured networks on this node"];
  const rows = usages.flatMap(({ network, used, orphaned, holders, sets }) => {
    if (sets.length === 0) {
      return [[network, "(no configuration)", "?", String(used), String(orphaned), "?", formatHolders(holders)]];
    }
    return sets.map((set) => [
      network,
      set.ranges,
      String(set.size),
      String(set.used),
      String(set.orphaned),
      String(set.free),
      formatHolders(set.holders),
    ]);
  });
  return table(["NETWORK", "RANGES", "SIZE", "USED", "ORPHANED", "FREE", "HOLDERS"], rows, {
    right: ["SIZE", "USED", "ORPHANED", "FREE"],
    optional: ["HOLDERS", "SIZE"],
  });
}

/** A problem with one lease. */
interface Finding {
  readonly network: string;
  readonly address: string;
  readonly problem: string;
}

function check(app: App, options: Options): void {
  const directory = resolveLeaseDirectory(app, options);
  const names = selectNetworks(app, directory, options.network);
  const inspected = inspectEach(app, names, (name) => checkLeases(app, directory, name));
  const findings = inspected.flat();
  const subject = inspected.length < names.length ? "every readable lease" : "every lease";
  show(app.out, options.json === true, findings, (rows) => [
    ...rows.map(({ network, address, problem }) => `${network} ${address}: ${problem}`),
    rows.length === 0 ? `${subject} is valid` : `${formatCount(rows.length, "problem")} with leases`,
  ]);
  if (findings.length > 0 || inspected.length < names.length) app.exitCode = EXIT.bad;
}

function checkLeases(app: App, { dataDir, ranges }: LeaseDirectory, network: string): Finding[] {
  const survey = openLeaseStore(app, dataDir, network).survey();
  if (survey === undefined) return [];
  const sets = ranges.get(network);
  const outside = survey.held.filter(({ ip }) => sets?.every((set) => rangeFor(set, ip) === undefined) === true);
  const toFindings = (
    ips: readonly { readonly ip: HeldLease["ip"] }[],
    problem: (index: number) => string,
  ): Finding[] => ips.map(({ ip }, index) => ({ network, address: formatIp(ip), problem: problem(index) }));
  const toLeases = (ips: readonly HeldLease["ip"][]) => ips.map((ip) => ({ ip }));
  const { earlierBoot } = survey;
  return [
    ...toFindings(
      earlierBoot,
      (index) => `held since an earlier boot by ${earlierBoot[index]?.holder.id}: release it with ipam gc`,
    ),
    ...toFindings(toLeases(survey.empty), () => "a crash left the lease file empty: release it with ipam gc"),
    ...toFindings(toLeases(survey.foreign), () => "the directory entry is not a lease file: remove it"),
    ...toFindings(outside, (index) => `outside the network's ranges, held by ${outside[index]?.holder.id}`),
  ];
}

interface GcOptions extends Options {
  readonly network: string;
  readonly valid?: string;
  readonly leaked?: boolean;
  readonly dryRun?: boolean;
}

function runGarbageCollection(app: App, options: GcOptions): void {
  const dataDir = resolve(options.dataDir ?? app.settings().config.data_dir);
  const store = openLeaseStore(app, dataDir, options.network);
  const survey = store.survey();
  if (survey === undefined) {
    throw new NetError("not-found", {
      tried: `find network ${options.network}`,
      reason: `${dataDir} contains no such network`,
      remedy: "see `dcos-net ipam show`",
    });
  }
  const valid = options.valid === undefined ? undefined : readValidAttachments(options.valid);
  const select = (leases: readonly HeldLease[]): readonly HeldLease[] => {
    if (options.leaked === true) return requireLeaked(app, store, leases);
    return valid === undefined ? [] : selectUnlisted(leases, valid);
  };
  const host: ReleaseHost = { kernel: () => app.kernel, files: app.files };
  const stale = listStaleAddresses(survey);
  // This call also rejects --leaked before anything changes.
  const unwanted = select(survey.held.filter((lease) => !survey.earlierBoot.includes(lease)));
  const listCandidates = (): string[] =>
    [...listReclaimableLeases(host, dataDir, store), ...unwanted].map(({ ip }) => formatIp(ip));
  const { addresses, failures } =
    options.dryRun === true
      ? { addresses: [...new Set([...stale, ...listCandidates()])], failures: [] }
      : releaseGarbage(host, { dataDir, store, findTaskFile: (id) => findTaskFile(app, id) }, stale, select);
  show(app.out, options.json === true, { network: options.network, addresses, failures }, () => [
    ...addresses.map((address) => `${options.dryRun === true ? "would release" : "released"} ${address}`),
    ...failures.map((failure) => `failed: ${failure}`),
    `${formatCount(addresses.length, "address")} in ${options.network}`,
  ]);
  if (failures.length > 0) app.exitCode = EXIT.bad;
}

function findTaskFile(app: App, containerId: string): string | undefined {
  if (!PODMAN_ID.test(containerId)) return undefined;
  return podmanFilePath(app.inspectSettings().config.task_dir, bootId(), containerId);
}

function requireLeaked({ kernel }: App, store: LeaseStore, leases: readonly HeldLease[]): HeldLease[] {
  const leaked = findLeakedLeases(store, leases, kernel.links(), Date.now());
  if (leaked !== undefined) return leaked;
  throw new NetError("invalid", {
    tried: `find the leaked addresses of network ${store.network}`,
    reason: "the network has no overlay bridge on this host, or another plugin has attached a container to the bridge",
    remedy: "list the running containers with --valid instead",
  });
}

/** Lists the addresses of empty leases and of leases from earlier boots. */
function listStaleAddresses(survey: ReturnType<LeaseStore["survey"]>): string[] {
  return survey === undefined ? [] : [...survey.empty, ...survey.earlierBoot.map(({ ip }) => ip)].map(formatIp);
}

/**
 * Releases the attachments that are provably gone, and the holders of the leases that `select` returns. Opening the
 * store releases the `stale` addresses. Returns only the addresses that were released.
 */
function releaseGarbage(
  host: ReleaseHost,
  pool: LeasePool,
  stale: readonly string[],
  select: (leases: readonly HeldLease[]) => readonly HeldLease[],
): { addresses: string[]; failures: string[] } {
  const { dataDir, store } = pool;
  const results = [
    reclaimAttachments(host, { pool: { dataDir, network: store.network }, waitMs: LOCK_WAIT_MS }),
    releaseLeaseHolders(host, pool, select),
  ];
  const released = results.flatMap((result) => result.released);
  const failures = results.flatMap((result) => result.failures);
  const remaining = new Set(listStaleAddresses(store.survey()));
  const kept = stale.filter((address) => remaining.has(address));
  return {
    addresses: [...new Set([...stale.filter((address) => !remaining.has(address)), ...released.map(formatIp)])],
    failures: [...failures.map(messageOf), ...kept.map((address) => `the lease of ${address} was not removed`)],
  };
}

function readValidAttachments(path: string): Owner[] {
  const invalidFileError = (reason: string) =>
    new NetError("invalid", {
      tried: `read valid attachments from ${path}`,
      reason,
      remedy: "see `ipam gc --help`",
    });
  const text = readTextFile(path);
  if (text === undefined) throw invalidFileError("the file does not exist");
  try {
    const { value: list, positionOf } = readDocument(text, syntaxForPath(path));
    if (!Array.isArray(list)) throw invalidFileError("expected a JSON list");
    return list.map((entry: unknown, index) => {
      const { containerID, ifname } = (entry ?? {}) as { containerID?: unknown; ifname?: unknown };
      if (typeof containerID === "string" && typeof ifname === "string") return { id: containerID, ifname };
      const reason = `${JSON.stringify(entry).slice(0, 100)} must have containerID and ifname`;
      throw new DocumentError(reason, positionOf(`[${index}]`));
    });
  } catch (error) {
    throw error instanceof DocumentError ? invalidFileError(error.message) : error;
  }
}
