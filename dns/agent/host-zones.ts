import { existsSync } from "node:fs";
import { netnsIdentity } from "../../agent/host/process.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { currentLinks } from "../../kernel/listings.ts";
import { equalIp } from "../../lib/address.ts";
import { memoLast, memoUntilChange } from "../../lib/collections/memo.ts";
import type { Endpoint } from "../endpoint.ts";
import { listOwnAddresses } from "../host-upstreams.ts";
import { MESOS_ZONE } from "../mesos/zone.ts";
import { isUnder } from "../name.ts";
import { LOCAL_ZONES } from "../naming.ts";
import { parseQueryPolicy, parseTimeouts, type ResolvConf, selectUpstreams } from "../resolv-conf.ts";
import { bypassStubResolver, RESOLVED_UPSTREAMS, ResolvConfFile, usesStubResolver } from "../resolv-conf-file.ts";
import { readRouting, readRoutingRevision } from "../resolved/scopes.ts";
import { type HostZones, planResolvedZones } from "../resolved/zones.ts";
import type { DnsSettings } from "../settings.ts";
import { isHostResolvConf } from "./systemd-resolved.ts";

/** Computes the forward zones that resolve external names as a given resolv.conf does. */
export class HostZonePlanner {
  readonly #usesDropIn: () => boolean;
  readonly #readRouting = memoLast((_revision: string) => readRouting());
  readonly #listRunningLinks: () => ReadonlySet<number>;

  /** `usesDropIn` returns true if `dns_resolv_conf` takes effect through systemd-resolved. */
  constructor(kernel: Kernel, usesDropIn: () => boolean = () => false) {
    this.#usesDropIn = usesDropIn;
    this.#listRunningLinks = memoUntilChange(
      kernel,
      () => new Set(currentLinks(kernel).flatMap(({ index, up, running }) => (up && running ? index : []))),
    );
  }

  /** `dns_upstreams` overrides the servers of `conf`. `found` lists further listen addresses. */
  plan(conf: ResolvConf, settings: DnsSettings, found: readonly Endpoint[] = []): HostZones {
    const { upstreams, forwardZones, resolvConf, search } = settings;
    const own = listOwnAddresses(settings, found);
    if (upstreams !== undefined) return { zones: [{ zone: "", upstreams, policy: parseTimeouts(conf) }] };
    if (!usesStubResolver(conf) || !hasStubResolver()) {
      const root = {
        zone: "",
        upstreams: selectUpstreams(bypassStubResolver(conf), own),
        policy: parseQueryPolicy(conf),
      };
      return { zones: [root] };
    }
    const reserved = [MESOS_ZONE, ...LOCAL_ZONES, ...forwardZones.map(({ zone }) => zone)];
    const listExternal = (domains: readonly string[]) =>
      domains.filter((name) => !reserved.some((zone) => isUnder(name, zone)));
    const { scopes, published, loopbackNames } = this.#readRouting(readRoutingRevision());
    const running = this.#listRunningLinks();
    const active = scopes
      .filter(({ link }) => link === 0 || running.has(link))
      .map((scope) => ({ ...scope, domains: listExternal(scope.domains) }));
    const isHostFile = isHostResolvConf(resolvConf.path);
    const replacesFile = isHostFile && resolvConf.isEnabled;
    const isOwn = ({ ip, port }: Endpoint): boolean => port === settings.port && own.some((each) => equalIp(each, ip));
    const role = {
      isOwn,
      replacesFile,
      hasReplacedFile: isHostFile && new ResolvConfFile(resolvConf).isOwn(),
      usesDropIn: this.#usesDropIn(),
      domains: replacesFile ? listExternal(search) : [],
    };
    return planResolvedZones(
      { scopes: active, published, loopbackNames: listExternal(loopbackNames) },
      role,
      parseTimeouts(conf),
    );
  }
}

/** The stub resolver listens only in the host's network namespace, which a lab's nodes do not share. */
function hasStubResolver(): boolean {
  return existsSync(RESOLVED_UPSTREAMS) && netnsIdentity("/proc/1/ns/net") === netnsIdentity("/proc/self/ns/net");
}
