import {
  CLAIM_KINDS,
  type Claim,
  type Claimant,
  type Holding,
  keyOfClaim,
  TEAMS,
} from "../../inventory/claims/claim.ts";
import { flag, maybe, object, oneOf, text } from "../../lib/formats/shape.ts";
import { natural } from "../fields.ts";
import type { FactHead, KindDefinition } from "../kind.ts";
import { LIMIT } from "../limit.ts";

/**
 * Records that a service holds a hostname, a service port, a virtual IP or a task name. Key: `<owner>~<hash>`. Owner: a
 * node on which a task made the claim.
 */
export interface ClaimFact extends FactHead {
  readonly kind: "claim";
  readonly body: Holding;
}

const name = text(LIMIT.sentence);

export const claims: KindDefinition<ClaimFact> = {
  kind: "claim",
  order: 9,
  body: object<Holding>({
    claim: object<Claim>({ kind: oneOf(...CLAIM_KINDS), name, scope: maybe(name), target: name }),
    claimant: object<Claimant>({ group: name, service: name, framework: name, team: maybe(oneOf(...TEAMS)) }),
    since: natural,
    isContested: flag,
    until: maybe(natural),
  }),
  keyOf: ({ claim, claimant: { group, service, framework, team } }, owner) =>
    `${owner}~${Bun.SHA256.hash(JSON.stringify([keyOfClaim(claim), group, service, framework, team]), "hex").slice(0, 24)}`,
};
