import { migrateOwnLog } from "../history/migrations/container-facts.ts";
import { checkMesosUrls } from "../inventory/adapters/mesos/create.ts";
import { currentAddresses } from "../kernel/listings.ts";
import { parseIp } from "../lib/address.ts";
import { validateStore } from "./allocation/open-store.ts";
import { ClusterMode, type ClusterModeOptions } from "./cluster-mode.ts";
import { isDiscovered } from "./dcos/discovery.ts";
import { DcosMasterList } from "./dcos/master-list.ts";
import { hasLeft } from "./definition/contacts.ts";
import { ClusterDefinition } from "./definition/definition.ts";
import { contactKind } from "./definition/kinds/contact.ts";
import { createJoinServer } from "./join/response.ts";
import { ClusterMember } from "./membership/member.ts";
import { isOnLink } from "./membership/own-address.ts";
import { PeerServices } from "./membership/peer-services.ts";
import { SeedWatch } from "./membership/seed-watch.ts";
import { parseSeeds } from "./membership/seeds.ts";
import { NatPaths } from "./nat/paths.ts";
import { describeOwnNat } from "./nat/support.ts";
import { lockStateDir, prepare } from "./prepare.ts";
import { discardPreviousBootTasks } from "./saved/previous-boot.ts";
import { loadPreviousState } from "./saved/snapshot-writer.ts";
import { hasDcosMasters } from "./settings.ts";
import { snapshotPath } from "./state-paths.ts";

/**
 * Starts this node as a gossip member: restores the snapshot, joins the cluster and publishes the local facts. A master
 * also runs for overlay leader. Throws a NetError if a setting, a file or the gossip port is unusable.
 */
export async function startClusterMode(options: ClusterModeOptions): Promise<ClusterMode> {
  // The task sources are created only after the first background work has started.
  checkMesosUrls(options.config);
  const { clock, name, config, kernel, files, log } = options;
  const masterList = hasDcosMasters(config) ? new DcosMasterList(options) : undefined;
  const lock = lockStateDir(config, files);
  try {
    const saved = loadPreviousState(files, snapshotPath(config.state_dir), log);
    const isExcluded = (seed: string): boolean => isDiscovered(seed, masterList?.addresses ?? []);
    const seedOptions = { ...options, isExcluded };
    const seedWatch = new SeedWatch(parseSeeds(config.join, config.gossip_port), seedOptions);
    await Promise.all([seedWatch.resolveAtStartup(), masterList?.start()]);
    const prepared = await prepare({
      name,
      config,
      kernel,
      files,
      seeds: seedWatch.endpoints,
      state: saved,
      clock,
      log,
      retries: options.retries,
    });
    const { id, endpoint: address, listen, seeds, keyring, identityKey } = prepared;
    const { state, previousBoot } = discardPreviousBootTasks(
      migrateOwnLog(saved, id),
      { id, bootId: options.bootId },
      log,
    );
    const definition = new ClusterDefinition({
      self: id,
      stateDir: config.state_dir,
      files,
      clock,
      log,
    });
    validateStore(config.overlay_store);
    let onChange = () => {};
    let mode: ClusterMode | undefined;
    const joinServer = createJoinServer({
      config,
      files,
      log,
      definition,
      member: () => member,
      cluster: () => mode?.current(),
      findGossipSource: (node) => nat.paths().get(node)?.address,
      currentSecret: () => peers.trust.commands.secretForJoin(),
    });
    const nat = new NatPaths({
      self: id,
      own: describeOwnNat(config),
      gossipPort: config.gossip_port,
      clock,
      seeds: seedWatch,
      isOnLink: (other) => isOnLink(currentAddresses(kernel), parseIp(other)),
      onChange: () => onChange(),
    });
    const member = await ClusterMember.start({
      id,
      address,
      listen,
      seeds,
      keys: keyring.keys(),
      state,
      log,
      clock,
      random: Math.random,
      contacts: () => definition.list(contactKind),
      hasLeft: (node) => hasLeft(definition, node),
      onChange: () => onChange(),
      translation: nat,
      visit: (from, wire, slot) => peers.accept(from, wire, slot),
    });
    const peers: PeerServices = new PeerServices({
      ...options,
      member,
      nat,
      definition,
      keyring,
      identityKey,
      stateDir: config.state_dir,
      acceptJoin: (from, wire) => joinServer.accept(from, wire),
      host: () => mode,
    });
    const { rpc } = peers;
    try {
      const created = new ClusterMode({
        ...options,
        prepared,
        previousBoot,
        seedWatch,
        masterList,
        member,
        nat,
        definition,
        rpc,
        peers,
        lock,
      });
      mode = created;
      onChange = () => created.onChange();
      return created;
    } catch (error) {
      member.stop(false);
      throw error;
    }
  } catch (error) {
    await masterList?.stop();
    lock.release();
    throw error;
  }
}
