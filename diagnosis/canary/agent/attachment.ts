import type { FeatureContext } from "../../../agent/feature.ts";
import { needsEarlyQdisc } from "../../../agent/host/early-qdisc.ts";
import { INTERFACE, type NamespaceLink, ProbeNamespace } from "../../../agent/host/probe-namespace.ts";
import { CANARY_NAME } from "../../../firewall/agent-ports.ts";
import { addFirewall } from "../../../firewall/firewall.ts";
import { buildMasqueradeEntries } from "../../../firewall/masquerade.ts";
import { isCanaryOwner, type Owner } from "../../../firewall/owner.ts";
import { buildHostPortEntries, DEFAULT_NAT_OPTIONS, HOST_PORTS } from "../../../firewall/portmap-rules.ts";
import { FirewallRecords } from "../../../firewall/records.ts";
import type { Kernel } from "../../../kernel/kernel.ts";
import { formatIp, type Ip, type Prefix } from "../../../lib/address.ts";
import type { Cancel } from "../../../lib/clock.ts";
import { NetError } from "../../../lib/error.ts";
import { CANARY_PORT, serveEcho } from "./echo.ts";
import { removeCanaryFirewall } from "./resources.ts";

/** The desired attachment. Any change replaces the namespace. */
export interface AttachmentSpec extends Omit<NamespaceLink, "link" | "clsact"> {
  readonly unmasqueraded: readonly Prefix[];
  /** The address of the host port. The tunnel endpoint keeps the port inside the cluster. */
  readonly hostIp: Ip;
}

type Host = Pick<FeatureContext, "config" | "kernel" | "files" | "clock">;

/** The canary's namespace on an overlay's bridge, with its firewall entries and echo server. */
export class CanaryAttachment {
  readonly spec: AttachmentSpec;
  /** Access to the canary's namespace. */
  readonly kernel: Kernel;
  /** A path to the namespace that is valid while the attachment exists. */
  readonly path: string;
  /** Monotonic time. */
  readonly attachedAt: number;
  readonly #host: Host;
  readonly #namespace: ProbeNamespace;
  readonly #records: FirewallRecords;
  #stopServer: Cancel | undefined;
  #isDetached = false;

  /** Replaces any leftovers. Throws a NetError after rolling back. */
  constructor(host: Host, spec: AttachmentSpec) {
    this.#host = host;
    this.spec = spec;
    this.#records = new FirewallRecords(host.kernel, host.files);
    removeCanaryFirewall(host);
    const clsact = needsEarlyQdisc(host.config, host.kernel);
    this.#namespace = new ProbeNamespace(host.kernel, { ...spec, link: CANARY_NAME, clsact });
    this.path = `/proc/${process.pid}/fd/${this.#namespace.netns.descriptor}`;
    this.kernel = this.#namespace.kernel;
    try {
      const masquerade = { owner: this.#owner, addresses: this.#prefixes, excludes: spec.unmasqueraded };
      addFirewall(host.kernel, host.files, buildMasqueradeEntries(masquerade));
      this.ensureHostPort();
      this.#stopServer = serveEcho(this.kernel, this.addresses, host.clock);
    } catch (error) {
      this.detach();
      throw error;
    }
    this.attachedAt = host.clock.monotonic();
  }

  get addresses(): string[] {
    return this.#prefixes.map(({ ip }) => formatIp(ip));
  }

  /** Returns false if another program has changed the canary's own link, which says nothing about containers. */
  isIntact(): boolean {
    return this.#namespace.isIntact();
  }

  /** Publishes the host port if necessary. Returns false if a container has the port, which takes precedence. */
  ensureHostPort(): boolean {
    if (this.#records.owners(HOST_PORTS[4]).some(isCanaryOwner)) return true;
    const { kernel, files } = this.#host;
    const { hostIp } = this.spec;
    const mappings = [{ protocol: "tcp", hostIp, hostPort: CANARY_PORT, containerPort: CANARY_PORT }] as const;
    const request = { owner: this.#owner, addresses: this.#prefixes, mappings, ...DEFAULT_NAT_OPTIONS };
    try {
      addFirewall(kernel, files, buildHostPortEntries(request));
      return true;
    } catch (error) {
      if (error instanceof NetError && error.code === "conflict") return false;
      throw error;
    }
  }

  /** Runs `action` in the namespace. Throws after `detach`, because the descriptor may have been reused. */
  enter<T>(action: () => T): T {
    if (this.#isDetached) throw new Error("the canary is detached");
    return this.kernel.enter(action);
  }

  /** The namespace is released even if this method throws. */
  detach(): void {
    this.#isDetached = true;
    this.#stopServer?.();
    try {
      removeCanaryFirewall(this.#host);
    } finally {
      this.#namespace.close();
    }
  }

  get #owner(): Owner {
    return { network: this.spec.network, containerId: CANARY_NAME, ifname: INTERFACE };
  }

  get #prefixes(): Prefix[] {
    return this.spec.ips.map(({ address }) => address);
  }
}
