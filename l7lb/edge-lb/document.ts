import { isObject } from "../../lib/formats/object.ts";
import {
  flag,
  integer,
  list,
  type Maybe,
  maybe,
  object,
  oneOf,
  type Parser,
  ShapeError,
  text,
} from "../../lib/formats/shape.ts";

// The fields of Edge-LB pool definitions, API versions V1 and V2, that configure HAProxy. fields.ts lists all fields.

/** Maximum length of a stored definition in characters. It must fit in one fact with its metadata. */
export const MAX_DOCUMENT = 30_000;
const MAX_NAMES = 512;

export type Protocol = "HTTP" | "HTTPS" | "TCP" | "TLS";

export interface PoolDocument {
  readonly name: string;
  readonly haproxy: {
    readonly stats?: StatsDocument;
    readonly frontends: readonly FrontendDocument[];
    readonly backends?: readonly BackendDocument[];
  };
}

export interface StatsDocument {
  readonly bindAddress?: string;
  readonly bindPort?: number;
}

export interface FrontendDocument {
  readonly name?: string;
  readonly bindAddress?: string;
  readonly bindPort?: number;
  readonly bindModifier?: string;
  readonly protocol?: Protocol;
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
  readonly protocol?: Protocol;
  readonly balance?: string;
  readonly miscStrs?: readonly string[];
  readonly customCheck?: CustomCheckDocument;
  readonly rewriteHttp?: RewriteDocument;
  readonly services?: readonly ServiceDocument[];
  /** The V1 equivalent of `services`. */
  readonly servers?: readonly ServerDocument[] | Invalid;
}

export interface CustomCheckDocument {
  readonly httpchk?: boolean;
  readonly httpchkMiscStr?: string;
  readonly sslHelloChk?: boolean | Invalid;
  readonly miscStr?: string | Invalid;
}

export interface RewriteDocument {
  readonly host?: string;
  readonly path?: { readonly fromPath?: string; readonly toPath?: string };
  readonly request?: Readonly<Partial<Record<RequestFlag, boolean>>>;
  readonly response?: { readonly rewriteLocation?: boolean };
  readonly sticky?: Switch;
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
  readonly check?: Switch;
}

/** A feature with optional HAProxy text that replaces the feature's default configuration. */
export interface Switch {
  readonly enabled?: boolean;
  readonly customStr?: string | Invalid;
}

/** A V1 task selector. */
export interface ServerDocument {
  readonly type?: "AUTO_IP" | "AGENT_IP" | "CONTAINER_IP" | "VIP";
  readonly framework?: NameDocument;
  readonly task?: NameDocument;
  readonly port?: { readonly name?: string; readonly all?: boolean; readonly vip?: string };
  readonly miscStr?: string;
  readonly check?: Switch;
}

export interface NameDocument {
  readonly value?: string;
  readonly match?: "EXACT" | "REGEX";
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

/** Accepts text with line breaks and tabs. */
const lines: Parser<string> = (value, at) => {
  word(typeof value === "string" ? value.replace(/\r?\n|\t/g, " ") : value, at);
  return String(value);
};

/** Makes a field optional. Treats null as absent, because Edge-LB also uses null for unset fields. */
function optional<T>(parser: Parser<T>): Maybe<T> {
  return maybe<T>((value, at) => (value === null ? (undefined as T) : parser(value, at)));
}

/** Like `optional`, but also treats empty text as absent, because Edge-LB's Go clients send it for unset fields. */
function nonEmpty<T>(parser: Parser<T>): Maybe<T> {
  return optional<T>((value, at) => (value === "" ? (undefined as T) : parser(value, at)));
}

/** An invalid value of a field that `tolerated` parses. */
export class Invalid {
  /** The path of the error relative to the field, such as `[0].type`. */
  readonly below: string;
  readonly problem: string;

  constructor(below: string, problem: string) {
    this.below = below;
    this.problem = problem;
  }
}

/**
 * Makes a field optional and returns an Invalid instead of throwing. Some stored definitions have invalid values in
 * such fields, and must remain readable.
 */
function tolerated<T>(parser: Parser<T>): Maybe<T | Invalid> {
  return optional<T | Invalid>((value, at) => {
    try {
      return parser(value, at);
    } catch (error) {
      if (error instanceof ShapeError) return new Invalid(error.at.slice(at.length), error.problem);
      throw error;
    }
  });
}

const featureSwitch = object<Switch>({ enabled: optional(flag), customStr: tolerated(lines) });

const link = object<LinkDocument>({
  backend: name,
  hostEq: optional(word),
  hostReg: optional(word),
  pathBeg: optional(word),
  pathEnd: optional(word),
  pathReg: optional(word),
});

const frontend = object<FrontendDocument>({
  name: nonEmpty(name),
  bindAddress: nonEmpty(word),
  bindPort: optional(port),
  bindModifier: optional(word),
  protocol: nonEmpty(protocol),
  certificates: optional(list(word, 64)),
  redirectToHttps: optional(
    object<NonNullable<FrontendDocument["redirectToHttps"]>>({
      except: optional(
        list(object<{ host?: string; pathBeg?: string }>({ host: optional(word), pathBeg: optional(word) }), 64),
      ),
    }),
  ),
  miscStrs: optional(list(lines, 64)),
  linkBackend: optional(
    object<NonNullable<FrontendDocument["linkBackend"]>>({
      defaultBackend: nonEmpty(name),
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
  sticky: optional(featureSwitch),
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
      type: nonEmpty(oneOf("AUTO_IP", "AGENT_IP", "CONTAINER_IP", "ADDRESS")),
      port: optional(port),
      portName: optional(word),
      allPorts: optional(flag),
      address: optional(word),
      miscStr: optional(word),
      check: optional(featureSwitch),
    }),
  ),
});

const selectedName = object<NameDocument>({ value: optional(word), match: nonEmpty(oneOf("EXACT", "REGEX")) });

const server = object<ServerDocument>({
  type: nonEmpty(oneOf("AUTO_IP", "AGENT_IP", "CONTAINER_IP", "VIP")),
  framework: optional(selectedName),
  task: optional(selectedName),
  port: optional(
    object<NonNullable<ServerDocument["port"]>>({ name: optional(word), all: optional(flag), vip: optional(word) }),
  ),
  miscStr: optional(word),
  check: optional(featureSwitch),
});

const backend = object<BackendDocument>({
  name,
  protocol: nonEmpty(protocol),
  balance: optional(word),
  miscStrs: optional(list(lines, 64)),
  customCheck: optional(
    object<CustomCheckDocument>({
      httpchk: optional(flag),
      httpchkMiscStr: optional(word),
      sslHelloChk: tolerated(flag),
      miscStr: tolerated(lines),
    }),
  ),
  rewriteHttp: optional(rewrite),
  services: optional(list(service, MAX_NAMES)),
  servers: tolerated(list(server, MAX_NAMES)),
});

const document = object<PoolDocument>({
  name: poolName,
  haproxy: object<PoolDocument["haproxy"]>({
    stats: optional(object<StatsDocument>({ bindAddress: nonEmpty(word), bindPort: optional(port) })),
    frontends: list(frontend, MAX_NAMES),
    backends: optional(list(backend, MAX_NAMES)),
  }),
});

/** Parses a pool definition. Throws a ShapeError with the path of the invalid field. */
export function readDocument(value: unknown): PoolDocument {
  return document(value, "");
}

/**
 * Returns the pool definitions in a file. Edge-LB also accepts and exports a list, `{"pools": [...]}`, and containers
 * that hold a definition in the field `v1` or `v2`.
 */
export function unwrapDefinitions(value: unknown): unknown[] {
  const isList = isObject(value) && value["haproxy"] === undefined && Array.isArray(value["pools"]);
  const entries: unknown = isList ? value["pools"] : value;
  return Array.isArray(entries) ? entries.map(unwrapContainer) : [unwrapContainer(value)];
}

function unwrapContainer(value: unknown): unknown {
  if (!isObject(value) || value["haproxy"] !== undefined) return value;
  const { v1, v2, ...common } = value;
  const pool = value["apiVersion"] === "V1" ? (v1 ?? v2) : (v2 ?? v1);
  return isObject(pool) ? { ...common, ...pool } : value;
}
