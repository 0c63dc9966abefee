import { formatIp, tryParseIp } from "../lib/address.ts";
import { NetError } from "../lib/error.ts";
import { HOST_BINDING } from "./network-options.ts";
import type { NetworkRecord, RecordedPort } from "./record.ts";

// Docker looks up a network's defaults by the name of its driver, so it applies none of these to a dcos network.

/** The engine's defaults for its own bridge networks. */
export interface BridgeDefaults {
  /** The option `ip`. */
  readonly ip: string | undefined;
  /** The entries of `default-network-opts` for the bridge driver. */
  readonly options: Readonly<Record<string, string>>;
}

export const NO_DEFAULTS: BridgeDefaults = { ip: undefined, options: {} };

/** Returns the host address for the ports that name none, or undefined for all addresses. Throws `invalid`. */
export function readDefaultBinding({ ip, options }: BridgeDefaults): string | undefined {
  const text = options[HOST_BINDING] ?? ip;
  if (text === undefined || text === "" || text === "0.0.0.0") return undefined;
  const address = tryParseIp(text);
  if (address !== undefined) return formatIp(address);
  throw new NetError("invalid", {
    tried: "apply Docker's default address for published ports",
    reason: `${JSON.stringify(text.slice(0, 50))} is not an IP address`,
    remedy: "correct Docker's configuration",
  });
}

/** Like {@link readDefaultBinding}, but the network's own option takes precedence. */
export function findHostBinding(network: NetworkRecord, readDefaults: () => BridgeDefaults): string | undefined {
  return network.hostBinding ?? (network.bindsAll === true ? undefined : readDefaultBinding(readDefaults()));
}

/** Gives an address to the ports that have none. */
export function bindPorts(ports: readonly RecordedPort[], binding: string | undefined): readonly RecordedPort[] {
  return binding === undefined ? ports : ports.map((port) => ({ ...port, hostIp: port.hostIp ?? binding }));
}
