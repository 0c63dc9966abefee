/** Credentials and trust for the connection to Marathon. */
export interface MarathonLogin {
  readonly basic?: { readonly user: string; readonly password: string };
  /** A DC/OS service account secret: JSON with `uid`, `private_key` and `login_endpoint`. */
  readonly serviceAccount?: string;
  /** The path of a PEM file with the CA certificates that verify Marathon and the login endpoint. */
  readonly authorities?: string;
}

/** The marathon-lb options that have no corresponding setting. */
export interface StandaloneOptions {
  readonly login: MarathonLogin;
  /** `--health-check`: a task needs a passing Marathon health result before it receives traffic. */
  readonly requiresHealthResults: boolean;
  /** The service ports for IP-per-task applications that define none. Undefined disables the assignment. */
  readonly assignedPorts: { readonly min: number; readonly max: number } | undefined;
  /** `FRAMEWORK_NAME`: the ID of the load balancer's own application, which is never served. */
  readonly ownApplication: string | undefined;
  /** Templates from the environment and the template directory, keyed by name, such as `HAPROXY_BACKEND_HEAD`. */
  readonly templates: Readonly<Record<string, string>>;
}
