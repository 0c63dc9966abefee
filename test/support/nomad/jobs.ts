import { expect } from "chai";
import type { SystemdHost } from "../../hosts/systemd-host.ts";
import { retry } from "../wait.ts";
import { asOperator, NOMAD_IMAGE, queryNomad } from "./cluster.ts";

/** The fields of Nomad's JSON job format that tests change. */
export interface Job {
  ID: string;
  Namespace: string;
  TaskGroups: [
    {
      Update?: object;
      Migrate?: object;
      Services: [{ CanaryTags?: string[] }];
      Tasks: [{ Env?: Record<string, string> }];
    },
  ];
}

export interface Allocation {
  readonly ID: string;
  readonly NodeName: string;
  readonly ClientStatus: string;
  readonly DesiredStatus: string;
  readonly JobVersion: number;
}

type JobName = Pick<Job, "ID" | "Namespace">;

/** Registers a job, and returns its new version. */
export async function submitJob<T extends JobName>(host: SystemdHost, job: T): Promise<number> {
  await host.write(`/root/${job.ID}.json`, JSON.stringify({ Job: job }));
  await host.must(asOperator(`nomad job run -detach -json ${job.ID}.json`));
  return (await queryJob<{ Version: number }>(host, job, "")).Version;
}

/** Returns a job with one task that runs a BusyBox script on the overlay. */
export function describeJob(name: JobName, driver: "docker" | "exec", script: string, network: object = {}) {
  const args = ["-c", script];
  const Config = { command: "/bin/sh", args, ...(driver === "docker" && { image: NOMAD_IMAGE }) };
  const task = { Name: "main", Driver: driver, Config, KillTimeout: 1e9, Resources: { CPU: 20, MemoryMB: 32 } };
  const RestartPolicy = { Attempts: 10, Delay: 1e9, Mode: "delay" };
  const group = { Name: name.ID, RestartPolicy, Networks: [{ Mode: "cni/dcos", ...network }], Tasks: [task] };
  return { ...name, TaskGroups: [group] };
}

/** Waits until exactly `count` allocations of a job have not ended, and all of them run. */
export function waitForAllocations(host: SystemdHost, job: JobName, count: number): Promise<Allocation[]> {
  return retry(async () => {
    const all = await queryJob<Allocation[]>(host, job, "/allocations");
    const live = all.filter(({ ClientStatus }) => ["pending", "running"].includes(ClientStatus));
    const states = live.map(({ DesiredStatus, ClientStatus }) => `${DesiredStatus} ${ClientStatus}`);
    expect(states, `the allocations of ${job.ID}`).to.deep.equal(Array(count).fill("run running"));
    return live;
  });
}

export async function waitForDeployment(host: SystemdHost, job: JobName, version: number): Promise<void> {
  await retry(async () => {
    const deployment = await queryJob<object>(host, job, "/deployment");
    expect(deployment, JSON.stringify(deployment)).to.include({ JobVersion: version, Status: "successful" });
  });
}

/** Returns the ID as Nomad prints it. */
export function shortenId({ ID }: Allocation): string {
  return ID.slice(0, 8);
}

function queryJob<T>(host: SystemdHost, { ID, Namespace }: JobName, path: string): Promise<T> {
  return queryNomad(host, `/v1/job/${ID}${path}?namespace=${Namespace}`);
}
