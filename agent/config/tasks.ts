import { choice, list, optionalPath, type Setting, text } from "./kinds.ts";

/** Task source settings. */
export const TASKS_SETTINGS = {
  task_dir: optionalPath("Optional directory of YAML and JSON task files."),
  mesos_agent: text("", "URL of this node's Mesos agent, if any, such as http://10.0.0.5:5051."),
  mesos_agent_access: choice(
    ["closed", "open"],
    "closed",
    "With open, containers reach the port of mesos_agent despite isolation, internal networks and policies.",
  ),
  mesos_task_dns: choice(
    ["on", "checked", "off"],
    "on",
    "Give Mesos tasks the node's DNS server; with checked, only if no conflict is possible. Requires short_names.",
  ),
  task_reach: choice(
    ["detected", "declared"],
    "detected",
    "How tasks are reached. declared uses a host port if there is one, and otherwise assumes that the task's address is routed.",
  ),
  mesos_master: list("", "Mesos masters, if any, as a list of URLs or zk://[user:password@]host:port,.../mesos.", 4000),
  mesos_scheme: choice(
    ["http", "https"],
    "http",
    "URL scheme for Mesos masters discovered through ZooKeeper: http or https.",
  ),
  mesos_ca_file: optionalPath("CA certificates (PEM) for verifying Mesos. If empty, the system trust store is used."),
  mesos_verify: choice(["yes", "no"], "yes", "Verify Mesos TLS certificates. With no, any server is trusted."),
  mesos_token_file: optionalPath(
    "Mesos credentials file: an Authorization header, SERVICE_AUTH_TOKEN=..., or JSON with principal and secret.",
  ),
  mesos_cert_file: optionalPath("Optional client certificate (PEM) for Mesos."),
  mesos_key_file: optionalPath("Private key (PEM) for mesos_cert_file."),
} as const satisfies Readonly<Record<string, Setting>>;
