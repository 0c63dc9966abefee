import { UML_PROGRAMS } from "../support/kernel/uml.ts";

/** Each level includes the ones before it. */
export const LEVELS = ["quick", "standard", "full"] as const;
export type Level = (typeof LEVELS)[number];

/** A set of test files with the same prerequisites. */
export interface Tier {
  readonly name: string;
  /** `uml` runs mocha inside user-mode Linux. */
  readonly runner: "mocha" | "bats" | "uml";
  /** Glob patterns relative to the root of the checkout. */
  readonly files: readonly string[];
  readonly needsRoot: boolean;
  /** Programs that must be on PATH. */
  readonly programs: readonly string[];
  /** The lowest level that runs this tier. Defaults to `standard`. */
  readonly level?: Level;
  /** Spreads the files over this many jobs to save startup time. By default each file is a job. */
  readonly shards?: number;
  /** Reserves a whole core for each job instead of half a core. */
  readonly cpuBound?: boolean;
  /** Runs each job alone, because it keeps two cores busy. On shared cores, even the product's own timeouts expire. */
  readonly exclusive?: boolean;
  /** Like `exclusive`, for single jobs. */
  readonly exclusiveJobs?: readonly string[];
  /** The tier downloads packages, so it keeps the machine's network. */
  readonly fetches?: boolean;
}

export const TIERS: readonly Tier[] = [
  {
    name: "unit",
    runner: "mocha",
    files: [
      "test/tidy/*.test.ts",
      "test/unit/**/*.test.ts",
      "test/released/*.test.ts",
      "test/kernel/fake*.test.ts",
      "test/fake-mesos/*.test.ts",
    ],
    needsRoot: false,
    programs: ["git"],
    level: "quick",
    shards: 4,
  },
  {
    name: "sim",
    runner: "mocha",
    files: ["test/sim/*.test.ts"],
    needsRoot: false,
    programs: [],
    cpuBound: true,
  },
  {
    name: "kernel",
    runner: "mocha",
    files: ["test/kernel/!(fake)*.test.ts"],
    needsRoot: true,
    programs: ["ip", "bridge", "nft", "conntrack", "iptables-legacy", "ipset"],
    shards: 3,
  },
  {
    name: "ipvs",
    runner: "uml",
    files: ["test/ipvs/**/*.test.ts"],
    needsRoot: false,
    programs: [...UML_PROGRAMS, "ipvsadm", "iptables-legacy", "ipset"],
    shards: 1,
    cpuBound: true,
  },
  {
    name: "fuzz",
    runner: "mocha",
    files: ["test/fuzz/**/*.test.ts"],
    needsRoot: false,
    programs: [],
    cpuBound: true,
  },
  {
    name: "peers",
    runner: "mocha",
    files: ["test/peers/**/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "nft", "conntrack", "iptables", "podman", "containerd", "ctr", "runc", "busybox", "curl", "flock"],
  },
  {
    name: "docker",
    runner: "mocha",
    files: ["test/docker/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "nft", "conntrack", "iptables", "dockerd", "busybox", "curl"],
  },
  {
    name: "cluster",
    runner: "mocha",
    files: ["test/cluster/**/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "bridge", "nft", "ping", "curl"],
  },
  {
    name: "mesos",
    runner: "mocha",
    files: ["test/mesos/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "nft", "dockerd", "java", "busybox", "curl", "jq", "pgrep", "dnsmasq", "dig"],
    shards: 1,
  },
  {
    name: "convergence",
    runner: "mocha",
    files: ["test/convergence/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "bridge", "ss", "nft", "ping", "dig", "dnsmasq"],
  },
  {
    name: "install",
    fetches: true,
    runner: "mocha",
    files: ["test/install/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "nft", "npm", "dpkg-deb", "rpmbuild", "debootstrap", "zstd"],
  },
  {
    name: "systemd",
    fetches: true,
    runner: "mocha",
    files: ["test/systemd/*.test.ts"],
    // It requires that gossip never reports one of four hosts as unreachable, which a stall of 2 s would cause.
    exclusiveJobs: ["systemd/nat-sites"],
    needsRoot: true,
    programs: ["ip", "dpkg-deb", "debootstrap", "zstd"],
  },
  {
    name: "scale",
    runner: "mocha",
    files: ["test/scale/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "nft", "curl"],
    level: "full",
    exclusive: true,
  },
  {
    name: "qemu",
    fetches: true,
    runner: "mocha",
    files: ["test/qemu/*.test.ts"],
    needsRoot: true,
    programs: ["ip", "dpkg-deb", "debootstrap", "zstd"],
    level: "full",
    exclusive: true,
  },
  {
    name: "e2e",
    fetches: true,
    runner: "bats",
    files: ["test/e2e/*.bats"],
    needsRoot: false,
    programs: ["bats", "jq"],
  },
  {
    name: "fresh",
    fetches: true,
    runner: "bats",
    files: ["test/fresh/*.bats"],
    needsRoot: true,
    programs: ["bats", "debootstrap", "zstd"],
    level: "full",
  },
];
