import type { MarathonApp } from "../../../inventory/adapters/mesos/marathon-apps.ts";
import type { L7Answer, L7Case, L7Request, L7Result } from "./l7-case.ts";

// Builds cases in the format of the recordings from labels and expected responses.

/** The hash of the password `read-only`. */
export const HASH = "$5$Zx3$9sPHtjS.iEl8iY.M//s.Ew6jugDJredMO755MPmxbp0";

/** The labels of each application, without the `HAPROXY_0_` prefix. Each application has one port and one task. */
export type Apps = Readonly<Record<string, Readonly<Record<string, string>>>>;

type Header = readonly [name: string, value: string | undefined];

interface Expectation {
  readonly app?: string;
  readonly status?: number;
  readonly error?: string;
  /** The path that the task receives. */
  readonly seen?: string;
  readonly seenHeader?: Header;
  readonly location?: string;
  readonly header?: Header;
}

/** Requests by hostname, with their expected responses. */
export type Questions = readonly (readonly [
  host: string,
  Omit<L7Request, "port" | "host"> & Expectation & { readonly port?: number },
])[];

export interface HandwrittenCase extends L7Case {
  readonly questions: Questions;
}

/** The application at `index` has the service port 11000 + `index` and the task port 31000 + `index`. */
export function appOf([id, appLabels]: [string, Readonly<Record<string, string>>], index: number): MarathonApp {
  const labels = Object.entries(appLabels).map(([name, value]) => [`HAPROXY_0_${name}`, value]);
  const task = `${id.slice(1).replaceAll("/", "_")}.instance-00000000-0000-4000-8000-${String(index).padStart(12, "0")}`;
  return {
    id,
    labels: { HAPROXY_GROUP: "external", ...Object.fromEntries(labels) },
    networks: [{ mode: "host" }],
    portDefinitions: [{ port: 11_000 + index }],
    tasks: [{ id: `${task}._app.1`, host: "192.0.2.9", ports: [31_000 + index] }],
  };
}

/** One load balancer serves all applications. A name that starts with `template-` enables template labels. */
export function buildCase(name: string, apps: Apps, questions: Questions, more: Partial<L7Case> = {}): HandwrittenCase {
  return {
    name,
    about: name,
    arguments: ["--group", "external"],
    ...more,
    apps: [...Object.entries(apps).map(appOf), ...(more.apps ?? [])],
    requests: questions.map(([host, { app: _, status: __, port, ...request }]) => {
      return { ...request, host, port: port ?? (request.tls === true ? 443 : 80) };
    }),
    questions,
  };
}

/** Describes each request whose responses are wrong. */
export function listMismatches({ questions }: HandwrittenCase, { answers }: L7Result): string[] {
  return questions.flatMap(([host, question], index) => {
    const wrong = (answers[index] ?? [{}]).find((answer) => !matches(answer, question));
    return wrong === undefined ? [] : `${host} ${JSON.stringify(question)}: ${JSON.stringify(wrong)}`;
  });
}

function matches(
  answer: L7Answer,
  { app, status = 200, error, seen, seenHeader, location, header }: Expectation,
): boolean {
  if (error !== undefined) return answer.error === error;
  return [
    answer.status === status && answer.app === app && answer.location === location,
    seen === undefined || answer.seen?.path === seen,
    header === undefined || answer.headers?.[header[0]] === header[1],
    seenHeader === undefined || answer.seen?.headers[seenHeader[0]] === seenHeader[1],
  ].every(Boolean);
}

/** Lists the reported problems, without notes, as `application label`. */
export function listProblems({ problems }: L7Result): string[] {
  return [...new Set(problems.flatMap(({ object, at, isNote }) => (isNote ? [] : `${object} ${at}`)))].sort();
}
