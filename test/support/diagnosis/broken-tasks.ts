/** A valid task file entry. */
export const TRIAL = { addresses: ["9.9.9.9"], ports: [{ container: 80, vips: ["/trial:80"] }] };

/** The title, the definition of task `trial`, a pattern for the first failing hop, and the trace target. */
export type BrokenTask = readonly [fault: string, reason: object, named: RegExp, asked?: string];

/** Faults that a trace detects without sending a packet. */
export const BROKEN_TASKS: readonly BrokenTask[] = [
  ["a task that has not started", { ...TRIAL, state: "preparing" }, /^task: task trial of trial.lab is preparing/],
  ["a task that has ended", { ...TRIAL, state: "terminal" }, /^task: task trial of trial.lab is terminal/],
  ["a task that is stopping", { ...TRIAL, state: "killing" }, /^task: .*trial: its framework is stopping it/],
  ["a task that is unhealthy", { ...TRIAL, health: "unhealthy" }, /^task: .*trial: its health check fails/],
  ["a weight of 0", { ...TRIAL, ports: [{ ...TRIAL.ports[0], weight: 0 }] }, /^task: .*its label L4LB_WEIGHT is 0/],
  [
    "an SCTP port",
    { ...TRIAL, ports: [{ ...TRIAL.ports[0], protocol: "sctp" }] },
    /^label: .*virtual IPs support only TCP and UDP/,
  ],
  [
    "a forbidden address",
    { ...TRIAL, ports: [{ container: 80, vips: ["127.0.0.1:80"] }] },
    /^label: .*"127.0.0.1:80" is not a routable unicast address/,
    "127.0.0.1",
  ],
  [
    "another family",
    { ...TRIAL, ports: [{ container: 80, vips: ["[fd01:c::9]:80"] }] },
    /^task: .*the task has no IPv6 address/,
    "fd01:c::9",
  ],
  [
    "a task without an address",
    { ...TRIAL, addresses: [], mode: "container" },
    /^task: .*the task has no address; check that it is connected to a network/,
  ],
  ["a misspelled name", TRIAL, /^label: .*did you mean trial\.lab\?|^label: .*did you mean trial/, "trail.lab"],
];
