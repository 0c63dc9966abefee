import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import type { Kernel, Operation, Route } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { describeOperation } from "../../kernel/netlink/encode.ts";
import { formatIp, formatPrefix, type Ip, type Prefix } from "../../lib/address.ts";
import { NetError } from "../../lib/error.ts";
import { type Machine, type Namespace, Namespaces } from "../support/kernel/namespaces.ts";

/** An empty network namespace, real or fake, with test helpers. */
export interface Fixture {
  readonly kernel: Kernel;
  /** The kernel handle that created the namespaces. */
  readonly machine: Kernel;
  /** The namespace's mount point. */
  readonly path: string;
  /** Creates another empty namespace on the same machine, which is removed with the fixture. */
  another(): Namespace;
  /** Sends a UDP datagram over 127.0.0.1 to create a conntrack entry. Loopback must be up. */
  sendUdp(port: number): void;
  close(): void;
}

/** Creates namespaces in the given directory through the kernel interface. */
export function openFixture<Inner extends Kernel>(
  machine: Machine<Inner>,
  directory: string,
  sendUdp: (kernel: Inner, port: number) => void,
): Fixture {
  const namespaces = new Namespaces(machine, directory);
  let count = 0;
  const another = () => {
    count += 1;
    return namespaces.open(String(count));
  };
  const { kernel, path } = another();
  return { kernel, machine, path, another, sendUdp: (port) => sendUdp(kernel, port), close: () => namespaces.close() };
}

/** Opens an empty namespace on the real kernel, for suites that send no datagrams. */
export function openRealFixture(): Fixture {
  const directory = mkdtempSync(join(tmpdir(), "dcos-net-fixture-"));
  const machine = openLinux();
  const fixture = openFixture(machine, directory, () => {});
  return {
    ...fixture,
    close: () => {
      fixture.close();
      machine.close();
      rmSync(directory, { recursive: true });
    },
  };
}

/** Asserts that the operation fails with `errno`, is described in the error, and changes nothing. */
export function refuses(kernel: Kernel, operation: Operation, errno: string): void {
  const before = snapshot(kernel);
  const [error] = kernel.attempt([operation]);
  expect(error, describeOperation(operation)).to.be.instanceOf(NetError);
  if (!(error instanceof NetError)) return;
  expect(error.errno, error.message).to.equal(errno);
  expect(error.tried).to.equal(describeOperation(operation));
  expect(error.reason).to.include(errno);
  expect(snapshot(kernel)).to.deep.equal(before);
}

/**
 * Captures the state that a failed operation must preserve. Omits link-local addresses and carrier state, which change
 * asynchronously.
 */
export function snapshot(kernel: Kernel) {
  const links = kernel.links().map(({ running, bridge, bridgePort, ...link }) => ({
    ...link,
    bridge: bridge && { vlanFiltering: bridge.vlanFiltering },
    bridgePort: bridgePort && { hairpin: bridgePort.hairpin, isolated: bridgePort.isolated },
  }));
  const ownRoutes = (table: number) =>
    kernel
      .routes({ table })
      .map(routeText)
      .filter((text) => !text.startsWith("fe80::/64"));
  return {
    links: links.sort((a, b) => a.index - b.index),
    addresses: kernel
      .addresses()
      .filter(({ scope, address }) => scope !== "link" || address.ip.family === 4)
      .map(({ dev, address, scope }) => `${textOf(address)} ${dev} ${scope}`)
      .sort(),
    routes: [...ownRoutes(254), ...ownRoutes(42)].sort(),
    rules: [...kernel.rules(4), ...kernel.rules(6)],
    neighbors: links
      .flatMap(({ name }) =>
        kernel
          .neighbors(name)
          .filter(({ permanent }) => permanent)
          .map(textOf),
      )
      .sort(),
    fdb: links.flatMap(({ name }) => kernel.fdb(name).map(textOf)).sort(),
  };
}

/** Formats a route with all its attributes. */
export function routeText(route: Route): string {
  const { dst, ...rest } = route;
  return `${textOf(dst)} ${textOf(rest)}`;
}

/** Serializes a value, including the bigints in addresses, which JSON does not support. */
export function textOf(value: unknown): string {
  if (typeof value !== "object" || value === null) return String(value);
  if ("family" in value && "value" in value) return formatIp(value as Ip);
  if ("ip" in value && "length" in value) return formatPrefix(value as Prefix);
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return entries.map(([key, each]) => `${key} ${textOf(each)}`).join(" ");
}
