import { DEFAULT_DOCKER_SOCKET } from "../../lib/clients/docker-presence.ts";
import { choice, list, optionalPath, path, type Setting, text } from "./kinds.ts";

/** An HTTP or HTTPS URL without a path. Credentials are refused, because messages quote the URL. */
function optionalOrigin(doc: string): Setting<string> {
  const setting = text("", doc);
  const accept = (value: unknown): string | undefined => {
    const url = setting.accept(value);
    return url === "" || (url && /^https?:\/\/[^/@?#\s]+\/?$/.test(url) && URL.canParse(url)) ? url : undefined;
  };
  return { ...setting, type: "URL of the form http[s]://host:port", accept };
}

/** Task source settings. */
export const TASKS_SETTINGS = {
  task_dir: optionalPath({
    doc: "Optional directory of YAML and JSON task files.",
    file: { keys: ["tasks"], what: "a task file", remedy: "move it to task_dir" },
  }),
  mesos_agent: text("", "URL of this node's Mesos agent, if any, such as http://10.0.0.5:5051."),
  mesos_master: list(
    "",
    4000,
    "Mesos masters, if any, as a list of URLs or zk://[user:password@]host:port,.../mesos. On a migrated " +
      "host, `master.dcos.thisdcos.directory` in a URL stands for the DC/OS masters.",
  ),
  mesos_scheme: choice(
    ["http", "https"],
    "http",
    "URL scheme for Mesos masters discovered through ZooKeeper: http or https.",
  ),
  mesos_ca_file: optionalPath("CA certificates (PEM) for verifying Mesos. If empty, the system trust store is used."),
  mesos_verify: choice(["yes", "no"], "yes", "Verify Mesos TLS certificates. With `no`, any server is trusted."),
  mesos_token_file: optionalPath(
    "Mesos credentials file. It holds an Authorization header value (`token=...`, `Bearer ...` or `Basic " +
      "...`), SERVICE_AUTH_TOKEN=..., or JSON with `principal` and `secret`.",
  ),
  docker_tasks: choice(
    ["off", "on"],
    "off",
    "Register Docker containers that have dcos-net labels as tasks, and publish the short names of containers.",
  ),
  docker_socket: path(DEFAULT_DOCKER_SOCKET, "Docker Engine API socket."),
  mesos_cert_file: optionalPath("Optional client certificate (PEM) for Mesos."),
  mesos_key_file: optionalPath("Private key (PEM) for mesos_cert_file."),
  task_reach: choice(["detected", "declared"], "detected", {
    doc:
      "How tasks are reached. `declared` uses a host port if there is one, and otherwise assumes that the " +
      "task's address is routed.",
  }),
  nomad_address: optionalOrigin(
    "URL of this node's Nomad client, if any, such as http://127.0.0.1:4646. It provides services, tags and health.",
  ),
  nomad_token_file: optionalPath("Optional file with the secret ID of a Nomad ACL token. It is read for each request."),
  nomad_ca_file: optionalPath("CA certificates (PEM) for verifying Nomad. If empty, the system trust store is used."),
  nomad_cert_file: optionalPath("Optional client certificate (PEM) for Nomad."),
  nomad_key_file: optionalPath("Private key (PEM) for nomad_cert_file."),
  podman_socket: path(
    "/run/podman/podman.sock",
    "Podman API socket. With `docker_tasks`, it provides the labels of attached Podman containers.",
  ),
};
