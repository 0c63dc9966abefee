import { list, optionalPath } from "../../../agent/config/kinds.ts";

/** Settings for the layer 7 load balancer's connection to Marathon. */
export const L7_MARATHON_SETTINGS = {
  l7_marathon: list(
    "",
    4000,
    "Optional Marathon URLs to query for service ports, health checks and their results. Example: " +
      "http://marathon.mesos:8080.",
  ),
  l7_marathon_credentials_file: optionalPath(
    "File with USER:PASSWORD, a DC/OS service account secret or a token for Marathon. " +
      "If empty, mesos_token_file is used.",
  ),
  l7_marathon_ca_file: optionalPath(
    "CA certificates (PEM) for verifying Marathon and the DC/OS login endpoint. If empty, mesos_ca_file is used.",
  ),
};
