import { clusterFeature } from "../../../../agent/cluster/feature.ts";
import type { CheckContext, Feature } from "../../../../agent/feature.ts";
import { ENCRYPTION_KEY, encryptionKind } from "../../../../cluster/definition/kinds/encryption.ts";
import { describeOwnNat, isValidPublicAddress } from "../../../../cluster/nat/support.ts";
import { tryParseIp } from "../../../../lib/address.ts";
import { profileOf } from "../../../../lib/dcos/profile.ts";
import { NetError } from "../../../../lib/error.ts";

const OPERATION = "connect through NAT";
const MODE_PROBLEM =
  "a node behind NAT needs the encryption mode required; run `dcos-net encryption set required`, or remove behind_nat and public_address";

/** Checks the preconditions of a node behind NAT. The paths belong to the cluster source, because gossip needs them. */
export const natFeature: Feature = {
  name: "nat",
  needs: [clusterFeature],
  isEnabled: (config) => describeOwnNat(config) !== undefined,
  checks: async (context) => [() => checkSettings(context)],
  async start(context) {
    const { definition } = context.get(clusterFeature).source;
    const checkMode = (): void => {
      // A joining node has no record until it has received the definition.
      const fallback = definition.syncState === "pending" ? "required" : "off";
      const mode = definition.get(encryptionKind, ENCRYPTION_KEY)?.mode ?? fallback;
      context.retries.note(OPERATION, mode === "required" ? undefined : MODE_PROBLEM);
    };
    context.own(definition.subscribe(encryptionKind, checkMode));
    return { stateChanged: checkMode };
  },
};

function checkSettings({ config, isStatic }: CheckContext): void {
  if (describeOwnNat(config) === undefined) return;
  const fail = (reason: string, remedy: string): never => {
    throw new NetError("invalid", { tried: OPERATION, reason, remedy });
  };
  if (isStatic || !profileOf(config).tunnel)
    fail("static clusters and the DC/OS mode cannot encrypt", "remove behind_nat and public_address");
  if (config.public_address !== "" && !isValidPublicAddress(config.public_address))
    fail("public_address is invalid", "set public_address to an IP address or a hostname, without a port");
  if (tryParseIp(config.gossip_address)?.value !== 0n)
    fail("other nodes also connect to the gossip port through the tunnel", "remove the setting gossip_address");
}
