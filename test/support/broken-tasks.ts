/** An entry of a task file with nothing wrong in it. */
export const TRIAL = { addresses: ["9.9.9.9"], ports: [{ container: 80, vips: ["/trial:80"] }] };

/** What is wrong, the task `trial` that has it, the first broken hop with its words, and what is traced. */
export type BrokenTask = readonly [fault: string, said: object, named: RegExp, asked?: string];

/** Faults that are found without sending a packet. */
export const BROKEN_TASKS: readonly BrokenTask[] = [
  ["a task that has not started", { ...TRIAL, state: "preparing" }, /^task: task trial of lab is preparing/],
  ["a task that has ended", { ...TRIAL, state: "terminal" }, /^task: task trial of lab is terminal/],
  ["a task that is being ended", { ...TRIAL, state: "killing" }, /^task: .*trial: its framework is stopping it/],
  ["a task that is unhealthy", { ...TRIAL, health: "unhealthy" }, /^task: .*trial: its health check fails/],
  ["a weight of 0", { ...TRIAL, ports: [{ ...TRIAL.ports[0], weight: 0 }] }, /^task: .*its label L4LB_WEIGHT is 0/],
  [
    "a port of sctp",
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
    "a task without address",
    { ...TRIAL, addresses: [], mode: "container" },
    /^task: .*no virtual IP pool matches the task's address family/,
  ],
  ["a misspelt name", TRIAL, /^label: .*did you mean trial\.lab\?|^label: .*did you mean trial/, "trail.lab"],
];
