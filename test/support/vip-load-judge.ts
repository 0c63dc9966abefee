import { expect } from "chai";
import { type LoadReport, MIN_LOAD } from "./vip-load-protocol.ts";

/** When a backend died, and by when nothing went to it any more, by the wall clock in milliseconds: what was under way
 *  at its death, or comes until the other moment, may be lost with it. */
export interface Death {
  readonly at: number;
  readonly until: number;
}

/** For which a datagram may have been under way on a busy machine, milliseconds. */
const UNDER_WAY_MS = 1000;

/** Expects that every connection and every datagram was answered, but for those that a death excuses. */
export function expectServed({ connects, datagrams }: LoadReport, deaths: readonly Death[]): void {
  const isExcused = ({ at, over }: { readonly at: number; readonly over: number }) =>
    deaths.some((death) => over >= death.at && at <= death.until);
  const failed = connects.filter((each) => each.failure !== undefined && !isExcused(each));
  expect(failed, `failed, of ${connects.length} connections`).to.deep.equal([]);
  const lost = datagrams.filter(
    (each) => each.server === undefined && !isExcused({ at: each.at, over: each.at + UNDER_WAY_MS }),
  );
  expect(lost, `not answered, of ${datagrams.length} datagrams`).to.deep.equal([]);
  expect(connects.length, "connections").to.be.at.least(MIN_LOAD);
  expect(datagrams.length, "datagrams").to.be.at.least(MIN_LOAD);
}
