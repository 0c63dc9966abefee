import { constants } from "node:os";
import { expect } from "chai";
import { isStopSignal } from "../../../../../inventory/adapters/docker/signal.ts";

/** Returns the signals that drain a container with this stop signal, other than SIGINT, SIGKILL and SIGTERM. */
function extraSignals(StopSignal: string | number | undefined): number[] {
  const container = { Id: "c", Name: "/c", State: { Status: "running" }, HostConfig: {}, NetworkSettings: {} };
  const all = Array.from({ length: 65 }, (_, signal) => signal);
  const found = all.filter((signal) => isStopSignal(signal, { ...container, Config: { StopSignal } }));
  expect(found).to.include.members([2, 9, 15]);
  return found.filter((signal) => ![2, 9, 15].includes(signal));
}

describe("a container's stop signal", () => {
  it("is parsed from every name that the operating system defines", () => {
    for (const [name, signal] of Object.entries(constants.signals))
      expect(extraSignals(name), name).to.deep.equal([2, 9, 15].includes(signal) ? [] : [signal]);
  });

  it("is parsed from numbers, short names and real-time signals", () => {
    const texts = ["3", 3, "quit", "SigWinch", "CLD", "SIGRTMIN", "SIGRTMIN+3", "RTMAX-1", "37"];
    expect(texts.flatMap(extraSignals)).to.deep.equal([3, 3, 3, 28, 17, 34, 37, 63, 37]);
  });

  it("adds no signal if it is missing or invalid", () => {
    expect([undefined, "", "SIGNONE"].flatMap(extraSignals)).to.deep.equal([]);
  });
});
