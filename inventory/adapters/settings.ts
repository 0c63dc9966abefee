import type { ProfileSetting } from "../../lib/dcos/profile.ts";
import type { NomadSettings } from "./nomad/api.ts";

/** Task source settings. They are described in docs/reference/settings.md. */
export interface TaskSettings extends NomadSettings, ProfileSetting {
  readonly task_dir: string;
  readonly task_reach: "detected" | "declared";
  readonly run_dir: string;
  readonly docker_tasks: "on" | "off";
  readonly docker_socket: string;
  readonly podman_socket: string;
  readonly mesos_agent: string;
  readonly mesos_master: string;
  readonly mesos_scheme: "http" | "https";
  readonly mesos_ca_file: string;
  readonly mesos_verify: "yes" | "no";
  readonly mesos_token_file: string;
  readonly mesos_cert_file: string;
  readonly mesos_key_file: string;
}
