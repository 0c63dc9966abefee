import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import type { FeatureContext } from "../../../agent/feature.ts";
import { callEveryNode, nodeName } from "../../../cluster/change-support.ts";
import { listProjectHolders } from "../../../cluster/definition/kinds/compose.ts";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import type { ClusterSource } from "../../../cluster/source.ts";
import type { Snapshot } from "../../../facts/view.ts";
import { memoLast } from "../../../lib/collections/memo.ts";
import { NetError } from "../../../lib/error.ts";
import { withTimeLimit } from "../../../lib/scheduling/time-limit.ts";
import { compareText } from "../../../lib/text/compare.ts";
import {
  DIGEST_LENGTH,
  MAX_ITEMS,
  PROJECT_STATE,
  type ProjectRecord,
  type ProjectState,
  type ProjectsReport,
} from "../api.ts";
import { toClusterName } from "../names.ts";
import { isPinned } from "../placement.ts";
import { ProjectClaims } from "./claims.ts";
import { answerGates, listWaits } from "./gates.ts";
import { describeProject, findCopies, findLocalBridges, findUnplaced, findUnprepared } from "./problems.ts";
import { ProjectRecords } from "./records.ts";
import type { ComposeObservations, DividedService } from "./rules.ts";
import {
  isShared,
  type LocalService,
  listComposeFiles,
  listLocalServices,
  listReplicas,
  type Member,
  toContainerState,
} from "./services.ts";

const DESCRIBE_PROJECTS = defineMethod({
  name: "compose.describe",
  request: v.object({ withFiles: v.boolean(), project: v.optional(v.string()) }),
  response: v.array(PROJECT_STATE),
});

/** How often a node with a placed service asks for the placement of the service's other copies. */
const PLACEMENT_POLL_MS = 10_000;
const MAX_FILE_BYTES = 4 << 20;
/** A project can be on a network file system that does not respond. */
const READ_TIMEOUT_MS = 2000;

export interface ComposeDependencies
  extends Pick<FeatureContext, "config" | "files" | "log" | "clock" | "own" | "isStatic"> {
  readonly source: ClusterSource;
  readonly isOwnNetwork: (id: string) => boolean;
}

/** This node's Compose projects: their records, their running services and their problems. */
export class ComposeProjects {
  readonly claims: ProjectClaims;
  readonly #records: ProjectRecords;
  readonly #dependencies: ComposeDependencies;
  readonly #listServices = memoLast(listLocalServices);
  readonly #findCopies = memoLast((services: readonly LocalService[], inventory: Snapshot["inventory"]) => {
    const stateful = services.filter(({ hasLocalData }) => hasLocalData);
    return findCopies(stateful, stateful.length === 0 ? [] : inventory.containers(), this.#dependencies.source.self.id);
  });
  /** The projects of the nodes that run a copy of a placed service, by node ID. */
  readonly #peers = new Map<string, { readonly askedAt: number; projects: readonly ProjectState[] | undefined }>();

  constructor(dependencies: ComposeDependencies) {
    const { config, files, log, source, own } = dependencies;
    this.#dependencies = dependencies;
    this.#records = new ProjectRecords(files, config.state_dir, (problem) =>
      log.warn("cannot read the records of Compose projects", { problem }),
    );
    own(source.rpc.handle(DESCRIBE_PROJECTS, ({ withFiles, project }) => this.#describe(withFiles, project)));
    const gather = (project: string) => this.gather(undefined, project);
    const digest = (path: string) => this.#digest(path);
    const listStartedFiles = (project: string): string[][] => {
      const lists = this.#listShared((member) => member.project === project).map(listComposeFiles);
      return [...new Map(lists.map((paths) => [paths.join(), paths])).values()];
    };
    this.claims = new ProjectClaims({ ...dependencies, records: this.#records, gather, digest, listStartedFiles });
    answerGates({ ...dependencies, gather });
  }

  /** Collects the projects of one node, or of all nodes. Nodes may omit the projects other than `project`. */
  async gather(node: string | undefined, project?: string): Promise<ProjectsReport> {
    const { source, isStatic } = this.#dependencies;
    if (node !== undefined && node !== source.self.id)
      throw new NetError("invalid", { tried: "list Compose projects", reason: "the parameter node must be self" });
    const isLocal = isStatic || node !== undefined;
    const request = { withFiles: true, ...(project !== undefined && { project }) };
    const { answers, unknown } = await callEveryNode(source, DESCRIBE_PROJECTS, request, isLocal);
    const nodes = answers.map(({ response, ...each }) => ({
      ...each,
      self: each.id === source.self.id,
      projects: response,
    }));
    return { nodes, unknown };
  }

  findProblems(): ComposeObservations["compose"] {
    const { source, isOwnNetwork } = this.#dependencies;
    const services = this.#listServices(source.containers());
    if (services.length === 0) return undefined;
    const copies = this.#findCopies(services, source.facts.view.snapshot().inventory);
    const peers = new Set([...copies.values()].flat());
    for (const node of this.#peers.keys()) if (!peers.has(node)) this.#peers.delete(node);
    const overlays = source.current()?.cluster.overlays ?? [];
    const unprepared = findUnprepared(
      this.#listShared(({ container }) => container.unprepared !== undefined),
      (name) =>
        listProjectHolders(source.definition).flatMap(({ project, node, file }) =>
          project === name ? `${nodeName(source, node)}:${file}` : [],
        ),
    );
    const localBridges = findLocalBridges({ services, records: this.#records.list(), overlays, isOwnNetwork });
    return {
      unprepared,
      divided: [...copies].flatMap(([service, nodes]) => this.#assess(service, nodes, services, copies) ?? []),
      localBridges: localBridges.filter((bridge) => !unprepared.some(({ project }) => project === bridge.project)),
      unplaced: findUnplaced(services, this.#records.list()),
    };
  }

  #listShared(matches: (member: Member) => boolean): Member[] {
    const { source } = this.#dependencies;
    const { inventory } = source.facts.view.snapshot();
    return listReplicas(source.containers()).filter((member) => matches(member) && isShared(member, inventory));
  }

  /** Copies are deliberate if the service is placed on every node that runs it. */
  #assess(
    local: LocalService,
    nodes: readonly string[],
    services: readonly LocalService[],
    copies: ReadonlyMap<LocalService, unknown>,
  ): DividedService | undefined {
    const { project, name: service, containers } = local;
    const record = this.#records.list().find((each) => each.project === project);
    const isPlaced = record !== undefined && isPinned(record, service);
    const others = isPlaced ? nodes.filter((node) => this.#isPlacedOn(node, local) === false) : nodes;
    if (others.length === 0) return undefined;
    const undivided = services.flatMap((each) => (each.project === project && !copies.has(each) ? each.name : []));
    const names = others.map((id) => nodeName(this.#dependencies.source, id));
    const remaining = record?.here?.filter((name) => isPlaced || name !== service) ?? undivided;
    return { ...describeProject(local, record), service, containers, nodes: names, isPlaced, remaining };
  }

  /** Returns the node's last answer, and asks again if that answer is old. Undefined until the node has answered. */
  #isPlacedOn(node: string, { project, name }: LocalService): boolean | undefined {
    const { source, clock } = this.#dependencies;
    const known = this.#peers.get(node);
    if (known === undefined || clock.monotonic() - known.askedAt >= PLACEMENT_POLL_MS) {
      const peer = { askedAt: clock.monotonic(), projects: known?.projects };
      this.#peers.set(node, peer);
      source.rpc.call(node, DESCRIBE_PROJECTS, { withFiles: false }).then(
        (projects) => Object.assign(peer, { projects }),
        // An absent node has its own finding.
        () => {},
      );
    }
    return known?.projects?.some((each) => each.project === project && isPinned(each, name));
  }

  /** Omits the projects that use no cluster network, and the containers that are excluded from their project. */
  #describe(withFiles: boolean, only: string | undefined): Promise<ProjectState[]> {
    const { source } = this.#dependencies;
    const replicas = listReplicas(source.containers()).filter(({ container }) => container.unprepared !== "excluded");
    const members = Map.groupBy(replicas, ({ project }) => project);
    const owners = new Set(source.current()?.cluster.overlays.map(({ project }) => project));
    const records = new Map(this.#records.list().map((record) => [record.project, record]));
    const names = new Set([...records.keys(), ...members.keys().filter((name) => owners.has(toClusterName(name)))]);
    return Promise.all(
      [...names]
        .filter((name) => (only ?? name) === name)
        .sort()
        .map(async (project) => {
          const record = records.get(project);
          const { directory, here, unpinned, defined, files = [] } = record ?? {};
          const changedAt = withFiles && record !== undefined ? await this.#findLastChange(record) : 0;
          const containers = (members.get(project) ?? []).map((member) => toContainerState(member, changedAt));
          const running = Map.groupBy(
            containers.filter(({ state }) => state === "running").sort((a, b) => compareText(a.service, b.service)),
            ({ service }) => service,
          );
          const waits = listWaits(source.containers(), project);
          return {
            project,
            directory,
            here,
            unpinned,
            defined,
            services: [...running].map(([name, { length }]) => ({ name, running: length })),
            containers: containers.sort((a, b) => compareText(a.name, b.name)).slice(0, MAX_ITEMS),
            ...(waits.length > 0 && { waits }),
            files: withFiles
              ? await Promise.all(files.map(async (path) => ({ path, digest: await this.#digest(path) })))
              : [],
          };
        }),
    );
  }

  /** Uses the inode's change time, because a copy can keep the modification time of its original. */
  async #findLastChange({ directory, files, selection }: ProjectRecord): Promise<number> {
    const envFile = selection.find((_, index) => selection[index - 1] === "--env-file");
    const defaults = [directory, ...files.slice(0, 1).map(dirname)].map((parent) => join(parent, ".env"));
    const paths = [...files, ...(envFile === undefined ? defaults : [envFile])];
    const none = async (): Promise<number> => 0;
    const read = (path: string) => stat(path).then((file) => (file.isFile() ? file.ctimeMs : 0), none);
    const { clock } = this.#dependencies;
    return Math.max(
      ...(await Promise.all(paths.map((path) => withTimeLimit(READ_TIMEOUT_MS, read(path), clock, none)))),
    );
  }

  #digest(path: string): Promise<string | undefined> {
    const read = async (): Promise<string | undefined> => {
      const file = await stat(path);
      if (!file.isFile() || file.size > MAX_FILE_BYTES) return undefined;
      const hasher = new Bun.CryptoHasher("sha256");
      for await (const chunk of createReadStream(path, { end: MAX_FILE_BYTES })) hasher.update(chunk);
      return hasher.digest("hex").slice(0, DIGEST_LENGTH);
    };
    const none = async (): Promise<undefined> => undefined;
    return withTimeLimit(READ_TIMEOUT_MS, read().catch(none), this.#dependencies.clock, none);
  }
}
