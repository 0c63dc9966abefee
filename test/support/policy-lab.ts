import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { type Attachment, attach, buildPluginConfigs, detach } from "../../lab/runtime.ts";
import type { Prefix } from "../../lib/address.ts";
import { conflistFileName } from "../../overlay/cni-config.ts";
import type { EnforcementBody, PolicyChangeBody, PolicyListBody } from "../../policy/api/policies.ts";
import { POLICY_TABLE } from "../../policy/table/objects.ts";
import { ClusterLab } from "./cluster-lab.ts";
import { type Namespace, Namespaces } from "./namespaces.ts";
import { type Host, PolicyTraffic } from "./policy-traffic.ts";
import { retry } from "./wait.ts";

export interface LabContainer extends Host {
  readonly node: number;
  /** The path of the network namespace. */
  readonly netns: string;
  detach(): Promise<void>;
}

/** Two hosts with real agents. The containers are namespaces that the CNI plugin attaches and this process uses. */
export class PolicyLab extends ClusterLab {
  readonly traffic = new PolicyTraffic();
  readonly #machine = openLinux();
  readonly #closers: (() => void)[] = [];
  readonly #kernels = new Map<string, Kernel>();
  #namespaces: Namespaces | undefined;
  #containers = 0;

  host(number: number): Kernel {
    return this.kernelAt(this.path(number, "netns"));
  }

  /** The namespace with the bridge that joins the hosts. Its port `nN` leads to host N. */
  get underlay(): Kernel {
    return this.kernelAt(join(this.labs.root, "lab", "underlay"));
  }

  kernelAt(path: string): Kernel {
    const known = this.#kernels.get(path);
    if (known !== undefined) return known;
    const netns = this.#machine.openNetns(path);
    if (netns === undefined) throw new Error(`there is no network namespace at ${path}`);
    const kernel = this.#machine.within(netns);
    this.#kernels.set(path, kernel);
    this.#closers.push(kernel.close.bind(kernel), netns.close.bind(netns));
    return kernel;
  }

  /** Creates an empty network namespace. */
  createNamespace(name: string): Namespace {
    this.#namespaces ??= new Namespaces(this.#machine, this.labs.root);
    return this.#namespaces.open(name);
  }

  /** Returns the address of a host's CNI bridge with the length of its subnet. */
  gateway(number: number): Prefix {
    const found = this.host(number)
      .addresses("m-dcos")
      .find(({ address }) => address.ip.family === 4);
    if (found === undefined) throw new Error(`n${number} has no bridge`);
    return found.address;
  }

  /** `capabilities` are additional entries of the plugin's `runtimeConfig`, such as `portMappings`. */
  async attach(
    node: number,
    ips: readonly string[] = [],
    { overlay = "dcos", capabilities = {} }: { readonly overlay?: string; readonly capabilities?: object } = {},
  ): Promise<LabContainer> {
    const containerId = `c${this.#containers++}`;
    const { kernel, path } = this.createNamespace(containerId);
    const file = this.path(node, `cni/${conflistFileName(overlay)}`);
    const plugins = buildPluginConfigs(readFileSync(file, "utf8"), file, [], this.path(node, "cni.log")).map(
      (plugin) => ({ ...plugin, runtimeConfig: { ips, ...capabilities } }),
    );
    const attachment: Attachment = { containerId, netns: path, ifname: "eth0", plugins };
    const host = { kernel: this.host(node), bin: join(this.labs.root, "lab", "bin") };
    const result = await attach(host, attachment);
    const addresses = (result.ips ?? []).map(({ address }) => address.replace(/\/\d+$/, ""));
    return { kernel, addresses, node, netns: path, detach: () => detach(host, attachment) };
  }

  /** Changes settings of a running agent. The agent applies them in the background. */
  async reload(node: number, settings: Readonly<Record<string, string>>): Promise<void> {
    this.configure(node, { ...this.config(node), ...settings });
    await this.signal(node, "SIGHUP");
  }

  /** Replaces one task file on a host. */
  setTasks(node: number, framework: string, tasks: readonly object[]): void {
    writeFileSync(this.path(node, `tasks/${framework}.json`), JSON.stringify({ framework, tasks }));
  }

  async api<T>(node: number, path: string, body?: object): Promise<T> {
    const post = body === undefined ? [] : ["--json", JSON.stringify(body)];
    const command = ["curl", "--silent", "--fail-with-body", ...post, `http://127.0.0.1:62080${path}`];
    const child = this.host(node).enter(() => Bun.spawn(command));
    const text = await child.stdout.text();
    expect(await child.exited, text).to.equal(0);
    return JSON.parse(text) as T;
  }

  /** Replaces all policies, and waits until the hosts report that they enforce them. */
  async enforce(documents: readonly unknown[], nodes = [1, 2]): Promise<void> {
    const [node = 1] = nodes;
    const listNames = async () =>
      (await this.api<PolicyListBody>(node, "/v1/policies")).policies.map(({ document }) => document.name);
    const request = documents.length > 0 ? { apply: documents, prune: true } : { remove: await listNames() };
    // A restarted agent refuses changes until its initial sync has finished.
    const { revision } = await retry(() => this.api<PolicyChangeBody>(node, "/v1/policies", request));
    await this.waitForRevision(revision, nodes);
  }

  waitForRevision(wanted?: string, nodes = [1, 2]): Promise<void> {
    return retry(async () => {
      const body = await this.api<EnforcementBody>(nodes[0] ?? 1, "/v1/policy/nodes");
      const states = body.nodes.filter(({ name }) => nodes.some((number) => name === `n${number}`));
      const expected = nodes.map(() => `enforcing ${wanted ?? body.revision}`);
      expect(states.map(({ state, revision, problem }) => `${state} ${problem?.cause ?? revision}`)).to.deep.equal(
        expected,
      );
    });
  }

  hasTable(node: number): boolean {
    return this.host(node).nftables.outline("inet", POLICY_TABLE) !== undefined;
  }

  async close(): Promise<void> {
    this.traffic.close();
    this.#namespaces?.close();
    for (const close of this.#closers) close();
    this.#machine.close();
    await this.labs.clear();
  }
}
