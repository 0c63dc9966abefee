import { flag, integer, list, maybe, object, oneOf, type Parser, ShapeError, text } from "../../lib/shape.ts";

// Edge-LB pool definitions, API version V2. Fields that schedule Edge-LB's own tasks (cpus, constraints, secrets,
// virtual networks, cloud providers) are ignored, because a pool here is a process on a node.

/** Maximum length of a stored definition in characters. It must fit in one fact with its metadata. */
export const MAX_DOCUMENT = 30_000;
const MAX_NAMES = 512;

export type Protocol = "HTTP" | "HTTPS" | "TCP" | "TLS";

export interface PoolDocument {
  readonly name: string;
  readonly haproxy: {
    readonly stats?: { readonly bindAddress?: string; readonly bindPort?: number };
    readonly frontends: readonly FrontendDocument[];
    readonly backends: readonly BackendDocument[];
  };
}

export interface FrontendDocument {
  readonly name?: string;
  readonly bindAddress?: string;
  readonly bindPort?: number;
  readonly bindModifier?: string;
  readonly protocol: Protocol;
  readonly certificates?: readonly string[];
  readonly redirectToHttps?: { readonly except?: readonly { readonly host?: string; readonly pathBeg?: string }[] };
  readonly miscStrs?: readonly string[];
  readonly linkBackend?: { readonly defaultBackend?: string; readonly map?: readonly LinkDocument[] };
}

/** A rule that routes requests to a backend. All specified conditions must match. */
export interface LinkDocument {
  readonly backend: string;
  readonly hostEq?: string;
  readonly hostReg?: string;
  readonly pathBeg?: string;
  readonly pathEnd?: string;
  readonly pathReg?: string;
}

export interface BackendDocument {
  readonly name: string;
  readonly protocol: Protocol;
  readonly balance?: string;
  readonly miscStrs?: readonly string[];
  readonly customCheck?: { readonly httpchk?: boolean; readonly httpchkMiscStr?: string };
  readonly rewriteHttp?: RewriteDocument;
  readonly services?: readonly ServiceDocument[];
}

export interface RewriteDocument {
  readonly host?: string;
  readonly path?: { readonly fromPath?: string; readonly toPath?: string };
  readonly request?: Readonly<Partial<Record<RequestFlag, boolean>>>;
  readonly response?: { readonly rewriteLocation?: boolean };
  readonly sticky?: { readonly enabled?: boolean };
}
type RequestFlag = "forwardfor" | "xForwardedPort" | "xForwardedProtoHttpsIfTls" | "setHostHeader" | "rewritePath";

export interface ServiceDocument {
  readonly marathon?: Readonly<Partial<Record<MarathonField, string>>>;
  readonly mesos?: Readonly<Partial<Record<MesosField, string>>>;
  readonly endpoint?: EndpointDocument;
}
export type MarathonField = "serviceID" | "serviceIDPattern" | "containerName" | "containerNamePattern";
export type MesosField =
  | ("frameworkName" | "frameworkNamePattern" | "frameworkID" | "frameworkIDPattern")
  | ("taskName" | "taskNamePattern" | "taskID" | "taskIDPattern");

export interface EndpointDocument {
  readonly type?: "AUTO_IP" | "AGENT_IP" | "CONTAINER_IP" | "ADDRESS";
  readonly port?: number;
  readonly portName?: string;
  readonly allPorts?: boolean;
  readonly address?: string;
  readonly miscStr?: string;
  readonly check?: { readonly enabled?: boolean };
}

const word = text(1024, 0);
const port = integer(-1, 65_535);
const protocol = oneOf("HTTP", "HTTPS", "TCP", "TLS");

const name: Parser<string> = (value, at) => {
  const found = text(200)(value, at);
  if (/^[\w.-]+$/.test(found)) return found;
  throw new ShapeError(at, `${JSON.stringify(found)} may contain only letters, digits, '.', '-' and '_'`);
};

/** Parses a pool name, which also names the pool's process and virtual IP. */
export const poolName: Parser<string> = (value, at) => {
  const found = text(63)(value, at);
  if (/^[a-z0-9](?:[a-z0-9-]*[a-z0-9])?$/.test(found)) return found;
  throw new ShapeError(at, `${JSON.stringify(found)} is not a valid pool name: use lowercase letters, digits and '-'`);
};

/** Makes a field optional. Treats null as absent, because Edge-LB also uses null for unset fields. */
function optional<T>(parser: Parser<T>) {
  return maybe<T>((value, at) => (value === null ? (undefined as T) : parser(value, at)));
}

const link = object<LinkDocument>({
  backend: name,
  hostEq: optional(word),
  hostReg: optional(word),
  pathBeg: optional(word),
  pathEnd: optional(word),
  pathReg: optional(word),
});

const frontend = object<FrontendDocument>({
  name: optional(name),
  bindAddress: optional(word),
  bindPort: optional(port),
  bindModifier: optional(word),
  protocol,
  certificates: optional(list(word, 64)),
  redirectToHttps: optional(
    object<NonNullable<FrontendDocument["redirectToHttps"]>>({
      except: optional(
        list(object<{ host?: string; pathBeg?: string }>({ host: optional(word), pathBeg: optional(word) }), 64),
      ),
    }),
  ),
  miscStrs: optional(list(word, 64)),
  linkBackend: optional(
    object<NonNullable<FrontendDocument["linkBackend"]>>({
      defaultBackend: optional(name),
      map: optional(list(link, MAX_NAMES)),
    }),
  ),
});

const rewrite = object<RewriteDocument>({
  host: optional(word),
  path: optional(object<NonNullable<RewriteDocument["path"]>>({ fromPath: optional(word), toPath: optional(word) })),
  request: optional(
    object<NonNullable<RewriteDocument["request"]>>({
      forwardfor: optional(flag),
      xForwardedPort: optional(flag),
      xForwardedProtoHttpsIfTls: optional(flag),
      setHostHeader: optional(flag),
      rewritePath: optional(flag),
    }),
  ),
  response: optional(object<{ rewriteLocation?: boolean }>({ rewriteLocation: optional(flag) })),
  sticky: optional(object<{ enabled?: boolean }>({ enabled: optional(flag) })),
});

const service = object<ServiceDocument>({
  marathon: optional(
    object<NonNullable<ServiceDocument["marathon"]>>({
      serviceID: optional(word),
      serviceIDPattern: optional(word),
      containerName: optional(word),
      containerNamePattern: optional(word),
    }),
  ),
  mesos: optional(
    object<NonNullable<ServiceDocument["mesos"]>>({
      frameworkName: optional(word),
      frameworkNamePattern: optional(word),
      frameworkID: optional(word),
      frameworkIDPattern: optional(word),
      taskName: optional(word),
      taskNamePattern: optional(word),
      taskID: optional(word),
      taskIDPattern: optional(word),
    }),
  ),
  endpoint: optional(
    object<EndpointDocument>({
      type: optional(oneOf("AUTO_IP", "AGENT_IP", "CONTAINER_IP", "ADDRESS")),
      port: optional(port),
      portName: optional(word),
      allPorts: optional(flag),
      address: optional(word),
      miscStr: optional(word),
      check: optional(object<{ enabled?: boolean }>({ enabled: optional(flag) })),
    }),
  ),
});

const backend = object<BackendDocument>({
  name,
  protocol,
  balance: optional(word),
  miscStrs: optional(list(word, 64)),
  customCheck: optional(
    object<NonNullable<BackendDocument["customCheck"]>>({ httpchk: optional(flag), httpchkMiscStr: optional(word) }),
  ),
  rewriteHttp: optional(rewrite),
  services: optional(list(service, MAX_NAMES)),
});

const document = object<PoolDocument>({
  name: poolName,
  haproxy: object<PoolDocument["haproxy"]>({
    stats: optional(
      object<{ bindAddress?: string; bindPort?: number }>({ bindAddress: optional(word), bindPort: optional(port) }),
    ),
    frontends: list(frontend, MAX_NAMES),
    backends: list(backend, MAX_NAMES),
  }),
});

/** Parses a pool definition. Throws a ShapeError with the path of the invalid field. */
export function readDocument(value: unknown): PoolDocument {
  return document(value, "");
}
