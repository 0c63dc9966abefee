import type { Snapshot } from "../../facts/view.ts";
import { tryParseIp } from "../../lib/address.ts";
import type { Cancel } from "../../lib/clock.ts";
import { NetError } from "../../lib/error.ts";
import { startTimer } from "../../lib/scheduling/controller.ts";
import { affectsChallenges, collectChallenges } from "../acme/manager.ts";
import {
  ADMIN_ROUTER,
  type AdminRouterOptions,
  buildAdminRouterBackend,
  buildAdminRouterPool,
  type Master,
} from "../admin-router.ts";
import type { Balancer } from "../balancer.ts";
import { isCertificate, parsePemBlocks } from "../tls/pem.ts";
import type { AdminRouterProblem } from "../tls/report.ts";
import { type PoolDependencies, startBalancer } from "./start-balancer.ts";

const POLL_INTERVAL_MS = 500;
const LISTENER_HINT =
  "to change the pool's listeners, set l7_admin_router_port, l7_admin_router_http_port or l7_admin_router_address with `dcos-net config set`";

export interface AdminRouterDependencies extends PoolDependencies {
  /** True once the cluster view is complete and obsolete load balancers have released their ports. */
  readonly canStart: () => boolean;
}

/** Runs the `admin-router` pool, which terminates TLS with the operator's certificate and proxies to the masters. */
export class RunningAdminRouter {
  readonly #dependencies: AdminRouterDependencies;
  readonly #stopWaiting: Cancel;
  #balancer: Balancer | undefined;
  #unsubscribe = (): void => {};
  #masters: readonly Master[] = [];
  #problem: AdminRouterProblem | undefined;

  /** Throws a NetError `invalid` if a setting is invalid. */
  constructor(dependencies: AdminRouterDependencies) {
    this.#dependencies = dependencies;
    checkAdminRouterAddress(dependencies.config.l7_admin_router_address);
    this.#stopWaiting = startTimer(dependencies.clock, "admin-router-start", POLL_INTERVAL_MS, () => {
      if (!dependencies.canStart() || dependencies.certificateStore.lines.length === 0) return;
      this.#problem = this.#checkCaFile();
      if (this.#problem !== undefined) return;
      this.#stopWaiting();
      this.#start();
    });
  }

  /** The error that makes the masters unreachable through this pool, if any. */
  get problem(): AdminRouterProblem | undefined {
    if (this.#balancer === undefined) return this.#problem;
    const { failure, refusals } = this.#balancer;
    if (failure !== undefined) return { problem: failure };
    const [refusal] = refusals;
    return refusal && { problem: refusal.problem, remedy: `${refusal.remedy}; ${LISTENER_HINT}` };
  }

  /** Updates the pool's HAProxy. Call this method after the certificates change. */
  change(): void {
    this.#balancer?.change([], true);
  }

  /** Stops managing the pool, but leaves HAProxy running. */
  async stop(): Promise<void> {
    this.#stopWaiting();
    this.#unsubscribe();
    await this.#balancer?.stop();
  }

  /** Checks the CA file, which HAProxy needs in order to start. */
  #checkCaFile(): AdminRouterProblem | undefined {
    const { config, files, log } = this.#dependencies;
    const path = config.l7_admin_router_authorities;
    const text = new TextDecoder().decode(files.read(path) ?? new Uint8Array(0));
    if (parsePemBlocks(text).some(isCertificate)) return undefined;
    const problem = `${path} contains no CA certificate, so the masters cannot be verified`;
    const remedy =
      "name the CA file for the masters' certificates: `dcos-net config set l7_admin_router_authorities FILE`";
    if (this.#problem === undefined) log.error("no pool admin-router", { problem, remedy });
    return { problem, remedy };
  }

  #start(): void {
    const { config, files, log, source, certificateStore } = this.#dependencies;
    const { view } = source.facts;
    this.#masters = listMasters(view.snapshot());
    const options = (): AdminRouterOptions => ({
      address: config.l7_admin_router_address,
      port: config.l7_admin_router_port,
      httpPort: config.l7_admin_router_http_port,
      masterPort: config.l7_admin_router_master_port,
      authorities: config.l7_admin_router_authorities,
      masterName: config.l7_admin_router_master_name,
      tls: { list: certificateStore.list, revision: certificateStore.revision },
    });
    const balancer = startBalancer({
      clock: this.#dependencies.clock,
      config,
      files,
      log,
      certificateStore,
      claims: this.#dependencies.claims,
      name: ADMIN_ROUTER,
      cluster: source,
      source: {
        pool: () => ({
          ...buildAdminRouterPool(options(), this.#masters),
          challenges: collectChallenges(view.snapshot()),
        }),
        backend: () => buildAdminRouterBackend(options(), this.#masters),
      },
    });
    this.#balancer = balancer;
    this.#unsubscribe = view.subscribe((delta, snapshot) => {
      if (affectsChallenges(delta)) balancer.change([], true);
      const masters = listMasters(snapshot);
      if (Bun.deepEquals(masters, this.#masters)) return;
      this.#masters = masters;
      balancer.change([ADMIN_ROUTER], false);
    });
  }
}

/**
 * Lists all masters, including those that gossip reports as unreachable. A master can serve requests while its dcos-net
 * agent is down, and HAProxy runs its own health checks.
 */
function listMasters({ nodes }: Snapshot): Master[] {
  const masters = [...nodes.values()].flatMap(({ fact: { body, key } }) => {
    const [address] = body.addresses;
    return body.role === "master" && address !== undefined ? [{ id: key, address }] : [];
  });
  return masters.sort((a, b) => (a.id < b.id ? -1 : 1));
}

export function checkAdminRouterAddress(address: string): void {
  if (address !== "" && tryParseIp(address) === undefined) {
    const reason = `${JSON.stringify(address)} is not an IP address`;
    throw new NetError("invalid", { tried: "use the setting l7_admin_router_address", reason });
  }
}
