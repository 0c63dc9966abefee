import * as v from "valibot";
import type { FeatureContext } from "../../../agent/feature.ts";
import { type ChangeSource, callEveryNode, isSynced, requireSynced } from "../../../cluster/change-support.ts";
import {
  composeKind,
  listProjectHolders,
  PROJECT_CLAIM,
  type ProjectClaim,
} from "../../../cluster/definition/kinds/compose.ts";
import { defineMethod } from "../../../cluster/rpc/rpc.ts";
import { readRecordDigests } from "../../../history/migrations/compose.ts";
import { messageOf, NetError } from "../../../lib/error.ts";
import { pollUntil, sleep } from "../../../lib/scheduling/poll.ts";
import { withTimeLimit } from "../../../lib/scheduling/time-limit.ts";
import type { Candidate, ProjectChange, ProjectRecord, ProjectsReport } from "../api.ts";
import { toClusterName } from "../names.ts";
import { describeUncompared, type Holder, isSameProject, requireSameProject } from "../ownership.ts";
import type { ProjectRecords } from "./records.ts";

const LIST_CLAIMS = defineMethod({
  name: "compose.claims",
  request: v.object({ project: v.string() }),
  response: v.object({
    recorded: v.array(PROJECT_CLAIM),
    pending: v.array(PROJECT_CLAIM),
    running: v.array(PROJECT_CLAIM),
  }),
});

const SYNC_WAIT_MS = 10_000;
const RIVAL_WAIT_MS = 15_000;
const RIVAL_POLL_MS = 100;
/** Replication continues in the background, so a node that has just failed need not delay `prepare` for long. */
const REPLICATION_WAIT_MS = 3000;

export interface ClaimDependencies extends Pick<FeatureContext, "log" | "clock" | "own" | "isStatic"> {
  readonly source: ChangeSource;
  readonly records: ProjectRecords;
  readonly gather: (project: string) => Promise<ProjectsReport>;
  /** Returns the lists of Compose files from which this node's members of a project were started. */
  readonly listStartedFiles: (project: string) => readonly (readonly string[])[];
  /** Returns undefined for a file that cannot be read. */
  readonly digest: (path: string) => Promise<string | undefined>;
}

interface Survey {
  readonly holders: readonly Holder[];
  /** The other nodes whose containers use the name, whether or not they have prepared it. */
  readonly runners: readonly Holder[];
  /** The claims that are being checked. Of two that conflict, the one with the lower `rank` wins. */
  readonly pending: readonly (Holder & { readonly rank: string })[];
  /** The nodes that may have the project, although no claim shows it. */
  readonly uncertain: readonly string[];
}

/**
 * Changes this node's project records, and keeps a second project from taking the name of the first. It needs no
 * leader: a node announces its claim before it asks for the others, so of two concurrent claims at least one sees the
 * other.
 */
export class ProjectClaims {
  readonly #dependencies: ClaimDependencies;
  readonly #pending = new Set<ProjectClaim>();

  constructor(dependencies: ClaimDependencies) {
    const { source, records, log, own, listStartedFiles } = dependencies;
    this.#dependencies = dependencies;
    own(
      source.rpc.handle(LIST_CLAIMS, async ({ project }) => ({
        recorded: records.list().flatMap((record) => (record.project === project ? toClaim(record) : [])),
        pending: [...this.#pending].filter((claim) => claim.project === project),
        running: await Promise.all(
          listStartedFiles(project).map(async (files) =>
            toClaim({ project, files, digests: await this.#readDigests(files) }),
          ),
        ),
      })),
    );
    const publish = (): void =>
      void this.#publish().catch((error: unknown) =>
        log.warn("cannot replicate the names of Compose projects", { problem: messageOf(error) }),
      );
    // The sync can bring back an earlier version of this node's record.
    own(source.definition.onSyncState(publish));
    publish();
  }

  /** Returns warnings. Rejects with a NetError `conflict` if another project has the name. */
  async change(change: ProjectChange): Promise<string[]> {
    const { records, source, clock } = this.#dependencies;
    if (change.action === "check") return this.#admit(change);
    if (change.action === "forget") await records.change(change);
    else {
      const { project, files, digests, fingerprint } = change;
      const claim = toClaim({ project, files, digests, ...(fingerprint && { fingerprints: [fingerprint] }) });
      this.#pending.add(claim);
      try {
        if (change.force !== true) await this.#admit(change, claim);
        await records.change(change);
      } finally {
        this.#pending.delete(claim);
      }
    }
    if (await this.#publish()) {
      // The record is on this node's disk, and a failure of the definition's storage has its own finding.
      const replicated = source.definition.replicate().catch(() => undefined);
      await withTimeLimit(REPLICATION_WAIT_MS, replicated, clock, async () => undefined);
    }
    return [];
  }

  /** Without a pending `claim`, ignores the pending claims of others. */
  async #admit(request: Candidate, claim?: ProjectClaim): Promise<string[]> {
    const { records, source, clock } = this.#dependencies;
    const { project, files } = request;
    if (records.list().some((record) => record.project === project && record.files[0] === files[0])) return [];
    const candidate = { ...request, digests: request.digests ?? (await this.#readDigests(files)) };
    // Until the initial sync, this node may not know the other nodes.
    await pollUntil(clock, SYNC_WAIT_MS, () => isSynced(source));
    requireSynced(source, `prepare project ${project}`);
    const ownRank = toRank(source.self.id, files[0]);
    const deadline = clock.monotonic() + RIVAL_WAIT_MS;
    for (;;) {
      const { holders, runners, pending, uncertain } = await this.#survey(project);
      if (holders.length > 0) return requireSameProject(candidate, holders);
      // The first record would tolerate these containers. Their files can end with a generated override file.
      const started = runners.map((each) => ({ ...each, current: each.current?.slice(0, files.length) }));
      const warnings = requireSameProject(candidate, started);
      const rivals = pending.filter((each) => each.rank !== ownRank && isSameProject(candidate, each) === false);
      if (claim === undefined || (rivals.length === 0 && this.#pending.has(claim)))
        return uncertain.length === 0 ? warnings : [describeUncompared(project, uncertain)];
      if (clock.monotonic() >= deadline) {
        const reason = "another project with this name is being prepared";
        throw new NetError("busy", { tried: `prepare project ${project}`, reason, remedy: "try again" });
      }
      // A rival with a higher rank steps back if it has seen this claim, and otherwise becomes a holder.
      if (rivals.some(({ rank }) => rank < ownRank)) this.#pending.delete(claim);
      else this.#pending.add(claim);
      await sleep(clock, RIVAL_POLL_MS);
    }
  }

  async #survey(project: string): Promise<Survey> {
    const { source, gather, isStatic } = this.#dependencies;
    const [{ answers }, report] = await Promise.all([
      callEveryNode(source, LIST_CLAIMS, { project }, isStatic),
      gather(project),
    ]);
    const reported = new Map(answers.map(({ id, response }) => [id, response.recorded]));
    const select = <T extends { readonly project: string }>(list: readonly T[] = []) =>
      list.filter((each) => each.project === project);
    const live = report.nodes.flatMap(({ id, name: node, projects }) => {
      const [{ files = [], defined } = {}] = select(projects);
      const current = completeDigests(files.map(({ digest }) => digest));
      // If a node has not listed its claims, its files stand in for them.
      const claims: readonly Omit<ProjectClaim, "project">[] =
        reported.get(id) ?? files.slice(0, 1).map(({ path }) => ({ file: path }));
      const [stored] = reported.has(id) ? select(source.definition.get(composeKind, id)?.claims) : [];
      return claims.map((claim) => ({ ...claim, digests: claim.digests ?? stored?.digests, node, current, defined }));
    });
    const silent = report.unknown.flatMap(({ id, name: node }) =>
      select(reported.get(id) ?? source.definition.get(composeKind, id)?.claims).map((claim) => ({
        ...claim,
        node,
        isSilent: !reported.has(id),
      })),
    );
    const hasNetwork = source.current()?.cluster.overlays.some((each) => each.project === toClusterName(project));
    const uncertain = [
      ...report.nodes.filter(({ self, projects }) => !self && select(projects).some(({ files }) => files.length === 0)),
      ...report.unknown.filter(({ id }) => hasNetwork && source.definition.get(composeKind, id) === undefined),
    ];
    return {
      holders: [...live, ...silent],
      runners: answers.flatMap(({ id, name: node, response }) =>
        id === source.self.id ? [] : response.running.map(({ file, digests }) => ({ node, file, current: digests })),
      ),
      pending: answers.flatMap(({ id, name: node, response }) =>
        response.pending.map((claim) => ({ ...claim, node, rank: toRank(id, claim.file) })),
      ),
      uncertain: uncertain.map(({ name }) => name),
    };
  }

  /** Copies this node's claims to the cluster definition. Returns true if they have changed. */
  async #publish(): Promise<boolean> {
    const { records, source, clock } = this.#dependencies;
    const { definition, self } = source;
    const list = records.list();
    const read = (files: readonly string[]) => this.#readDigests(files);
    const digests = await Promise.all(list.map((record) => readRecordDigests(record, read)));
    if (list !== records.list()) return this.#publish();
    const stored = definition.get(composeKind, self.id)?.claims ?? [];
    const holders = listProjectHolders(definition);
    const claims = list.map((record, index) => {
      const own = stored.find(({ project }) => project === record.project);
      // A later host copies the time, so that it survives the removal of the first host's record.
      const times = holders.flatMap(({ project, since }) => (project === record.project ? (since ?? []) : []));
      const since = own?.since ?? Math.min(clock.now(), ...times);
      return { ...toClaim({ ...record, digests: digests[index] ?? own?.digests }), since };
    });
    if (Bun.deepEquals(claims, stored)) return false;
    definition.put(composeKind, self.id, { claims });
    return true;
  }

  async #readDigests(files: readonly string[]): Promise<readonly string[] | undefined> {
    return completeDigests(await Promise.all(files.map(this.#dependencies.digest)));
  }
}

function toClaim(record: Pick<ProjectRecord, "project" | "files" | "digests" | "fingerprints">): ProjectClaim {
  const { project, files, digests, fingerprints } = record;
  return { project, file: files[0] ?? "", ...(digests && { digests }), ...(fingerprints && { fingerprints }) };
}

function toRank(node: string, file = ""): string {
  return `${node} ${file}`;
}

/** Returns undefined unless every file has a digest. */
function completeDigests(digests: readonly (string | undefined)[]): readonly string[] | undefined {
  return digests.length > 0 && digests.every((digest) => digest !== undefined) ? digests : undefined;
}
