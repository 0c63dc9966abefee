import type { NodeEncryption } from "../../facts/kinds/node.ts";
import type { Snapshot } from "../../facts/view.ts";
import type { Identities } from "../trust/identities.ts";
import { verifyTunnelKey } from "./tunnel-key.ts";

/**
 * Why a node's tunnel key is not used. `untrusted`: the node has no valid pinned identity. `duplicate`: another node
 * publishes the same key, and WireGuard could not tell the two apart.
 */
export type KeyRefusal = "removed" | "untrusted" | "bad-signature" | "duplicate";

export interface VerifiedKeys {
  /** Base64 public keys by node ID, including this node's own key. */
  readonly accepted: ReadonlyMap<string, string>;
  readonly refused: ReadonlyMap<string, KeyRefusal>;
}

type SignedKey = Pick<NodeEncryption, "publicKey" | "signature">;
type Trust = Pick<Identities, "check" | "pin" | "list">;

/** Verifies the tunnel keys in the node facts against the pinned identity keys. */
export class PeerKeys {
  readonly #identities: Trust;
  /** The last key of each node. A signature is verified only if the key, the signature or the pin has changed. */
  #checked = new Map<string, SignedKey & { readonly identity: string; readonly isValid: boolean }>();

  constructor(identities: Trust) {
    this.#identities = identities;
  }

  /** `allocated` lists the nodes that have a tunnel endpoint. They keep their last key while their fact is missing. */
  verify(nodes: Snapshot["nodes"], allocated: readonly string[]): VerifiedKeys {
    const refused = new Map<string, KeyRefusal>(this.#identities.list("removed").map((node) => [node, "removed"]));
    const accepted = new Map<string, string>();
    const known = new Set([...nodes.keys(), ...allocated]);
    this.#checked = new Map([...this.#checked].filter(([node]) => known.has(node)));
    for (const node of known) {
      const body = nodes.get(node)?.fact.body;
      const signed = body === undefined ? this.#checked.get(node) : body.encryption;
      if (signed === undefined) this.#checked.delete(node);
      const refusal = this.#findRefusal(node, signed);
      if (refusal !== undefined) refused.set(node, refusal);
      else if (signed?.publicKey !== undefined) accepted.set(node, signed.publicKey);
    }
    for (const holders of Map.groupBy(accepted.keys(), (node) => accepted.get(node)).values()) {
      for (const node of holders.length > 1 ? holders : []) {
        accepted.delete(node);
        refused.set(node, "duplicate");
      }
    }
    return { accepted, refused };
  }

  #findRefusal(node: string, signed: SignedKey | undefined): KeyRefusal | undefined {
    const verdict = this.#identities.check(node);
    if (verdict === "removed") return "removed";
    if (signed?.publicKey === undefined) return undefined;
    const identity = this.#identities.pin(node)?.publicKey;
    if (verdict !== "trusted" || identity === undefined) return "untrusted";
    const { publicKey, signature = "" } = signed;
    let checked = this.#checked.get(node);
    if (checked?.identity !== identity || checked.publicKey !== publicKey || checked.signature !== signature) {
      checked = { identity, publicKey, signature, isValid: verifyTunnelKey(identity, node, publicKey, signature) };
      this.#checked.set(node, checked);
    }
    return checked.isValid ? undefined : "bad-signature";
  }
}
