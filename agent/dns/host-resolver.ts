import { lookUpSourceAddress } from "../../cluster/own-address.ts";
import type { AgentDns } from "../../dns/agent-dns.ts";
import { DEVICE_ALIAS } from "../../dns/device.ts";
import { RESOLVER_PORT, renderResolvConf, selectUpstreams } from "../../dns/resolv-conf.ts";
import { ResolvConfFile } from "../../dns/resolv-conf-file.ts";
import { listRoutingDomains } from "../../dns/routing-domains.ts";
import type { DnsSettings } from "../../dns/settings.ts";
import type { Host } from "../../host/cleanup/host.ts";
import { equalIp, formatIp, type Ip } from "../../lib/address.ts";
import { systemClock } from "../../lib/clock.ts";
import { messageOf, NetError } from "../../lib/error.ts";
import type { Log } from "../../lib/log.ts";
import { type Loop, startLoop } from "../../lib/loop.ts";
import { claimResolver, failOver, type ResolverClaim, saveFallbackServers } from "./failover.ts";
import { restoreResolvConf } from "./resolv-conf.ts";
import { applyDropIn, removeDropIn } from "./resolved-drop-in.ts";
import { listNeededFallbackServers, ResolvedLink, unregisterLink } from "./resolved-link.ts";
import { hasResolved, isHostResolvConf } from "./systemd-resolved.ts";

const FILE_INTERVAL_MS = 2000;
const RESOLVED_INTERVAL_MS = 5000;
const FIRST_RETRY_MS = 500;

export interface HostResolverOptions extends Host {
  readonly log: Log;
  readonly settings: DnsSettings;
  readonly dns: AgentDns;
}

/** Points the host's resolver at the DNS server, through systemd-resolved or resolv.conf. */
export class HostResolver {
  #options: HostResolverOptions;
  readonly #file: ResolvConfFile;
  readonly #resolved = new ResolvedLink();
  readonly #loops: Loop[] = [];
  #claim: ResolverClaim | undefined;
  #isUnregistered = false;
  #isStopped = false;

  constructor(options: HostResolverOptions) {
    this.#options = options;
    this.#file = new ResolvConfFile(options.settings.resolvConf);
  }

  /**
   * Starts configuring the host's resolver, and returns after the first attempt. The zones are registered with
   * systemd-resolved before resolv.conf is updated, so that cluster names still resolve if the update restores the
   * original resolv.conf.
   */
  async start(): Promise<void> {
    await this.#startLoop("systemd-resolved", RESOLVED_INTERVAL_MS, () => this.#syncResolved());
    if (this.#options.settings.resolvConf.isEnabled)
      await this.#startLoop("resolv.conf", FILE_INTERVAL_MS, () => this.#syncFile());
  }

  /** Applies reloaded upstreams and forward zones. */
  reconfigure(settings: DnsSettings): void {
    this.#options = { ...this.#options, settings };
    for (const loop of this.#loops) loop.request();
  }

  /** Fails over to the host's own name servers, unless a standby responder is running. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops.map((loop) => loop.stop()));
    await this.#claim?.release();
    await failOver(this.#options, this.#options.log);
  }

  async #startLoop(operation: string, intervalMs: number, sync: () => Promise<void>): Promise<void> {
    if (this.#isStopped) return;
    const { dns } = this.#options;
    const firstPass = Promise.withResolvers<void>();
    const loop = startLoop({
      async run() {
        await sync().finally(firstPass.resolve);
        dns.noteProblem(operation, undefined);
      },
      clock: systemClock,
      random: Math.random,
      minGapMs: FIRST_RETRY_MS,
      maxGapMs: intervalMs,
      firstRetryMs: FIRST_RETRY_MS,
      maxRetryMs: intervalMs,
      onFailure: (error) => dns.noteFailure(operation, error),
    });
    this.#loops.push(loop);
    await firstPass.promise;
  }

  async #syncResolved(): Promise<void> {
    if (this.#isUnregistered || !hasResolved()) return;
    const { kernel, settings, log } = this.#options;
    const link = settings.device === "" ? undefined : kernel.link(settings.device);
    // Configure only a link that dcos-net created, so that another program's DNS configuration is never replaced.
    if (link?.alias !== DEVICE_ALIAS) return;
    try {
      if (this.#shouldRegister()) return await this.#register(link.index);
      if (await unregisterLink(link.index)) log.info("zones removed from systemd-resolved");
      this.#isUnregistered = true;
    } catch (cause) {
      const tried = `configure ${link.name} in systemd-resolved`;
      const remedy = `check \`resolvectl status ${link.name}\`, or set dns_resolved to off`;
      throw new NetError("unavailable", { tried, said: messageOf(cause), remedy, cause });
    }
  }

  async #register(index: number): Promise<void> {
    const { settings, dns, log } = this.#options;
    const servers = this.#listServers();
    if (servers.length === 0) return;
    await protectFallbackServers(index);
    // Register the search domains and forward zones only if the operator has set dns_resolv_conf. Without that setting,
    // the host must be able to resolve external names without the agent.
    const { search = [], forwardZones = [] } = isKeepingHostFile(settings) ? settings : {};
    const domains = [
      ...listRoutingDomains(dns.names.zones.zones(), dns.state().aliases),
      ...forwardZones.map(({ zone }) => zone).filter((zone) => zone !== ""),
    ];
    if (await this.#resolved.register({ index, servers, domains, search }))
      log.info("zones registered with systemd-resolved", { link: settings.device, domains: domains.length });
  }

  async #syncFile(): Promise<void> {
    const { settings, files, log } = this.#options;
    const servers = this.#listServers();
    if (servers.length === 0) return;
    this.#claim ??= claimResolver(this.#options);
    if (this.#claim === undefined) return;
    saveFallbackServers(this.#options, this.#listFallbackServers());
    if (this.#isCoveredByResolved()) {
      if (await restoreResolvConf(settings.resolvConf)) log.info("resolv.conf returned to systemd-resolved");
      await applyDropIn(files, servers);
      return;
    }
    if (this.#file.apply(renderResolvConf({ servers, search: settings.search, before: this.#file.before() })))
      log.info("resolv.conf leads to this node's DNS server");
    await removeDropIn(files);
  }

  #shouldRegister(): boolean {
    const { config, settings } = this.#options;
    const { device, port, addresses } = settings;
    return config.dns_resolved === "on" && device !== "" && port === RESOLVER_PORT && addresses.length > 0;
  }

  /** Returns true if registering the zones with systemd-resolved is sufficient, so resolv.conf need not be replaced. */
  #isCoveredByResolved(): boolean {
    const { config, kernel, settings } = this.#options;
    // Mesos copies resolv.conf into containers, which cannot reach the stub resolver on the host's loopback address.
    if (config.mesos_agent !== "" || !this.#shouldRegister() || !hasResolved()) return false;
    // Treat a missing link as a dcos-net link, because the agent is about to recreate it.
    const { alias } = kernel.link(settings.device) ?? { alias: DEVICE_ALIAS };
    return alias === DEVICE_ALIAS && isKeepingHostFile(settings) && this.#file.usedStubResolver();
  }

  /** Returns the addresses on which the server answers the host's queries, in order of preference. */
  #listServers(): Ip[] {
    const { addresses, listen } = this.#options.settings;
    const bound = this.#options.dns.server.bound().filter(({ udpPort }) => udpPort === RESOLVER_PORT);
    const candidates = addresses.length > 0 ? addresses : listen.map(({ ip }) => ip);
    return candidates.filter((candidate) => bound.some(({ ip }) => equalIp(ip, candidate)));
  }

  /**
   * Returns the name servers for a failover. The list is empty if the original resolv.conf can be restored instead. If
   * that file lists only this node's DNS server, as on a host migrated from DC/OS, returns `dns_upstreams`.
   */
  #listFallbackServers(): Ip[] {
    const { listen, upstreams = [] } = this.#options.settings;
    const own = listen.map(({ ip }) => ip);
    if (selectUpstreams(this.#file.before(), own).length > 0) return [];
    return upstreams.filter(({ port }) => port === RESOLVER_PORT).map(({ ip }) => ip);
  }
}

/**
 * Checks whether the host relies on systemd-resolved's `FallbackDNS` servers, which are disabled once any link has
 * servers. If the host does, unregisters the link and throws.
 */
async function protectFallbackServers(index: number): Promise<void> {
  for (const server of (await listNeededFallbackServers(index)).map(formatIp)) {
    // Ignore a fallback server to which the host has no route. A host whose uplink has lost carrier temporarily has
    // only fallback servers, and it must still resolve cluster names.
    if ((await lookUpSourceAddress(server)) === undefined) continue;
    await unregisterLink(index);
    throw new Error(
      "the host has only FallbackDNS servers, which the registration would disable; list them as DNS= in resolved.conf",
    );
  }
}

function isKeepingHostFile({ resolvConf }: DnsSettings): boolean {
  return resolvConf.isEnabled && isHostResolvConf(resolvConf.path);
}
