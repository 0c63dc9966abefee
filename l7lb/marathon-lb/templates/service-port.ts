import type { Directive } from "../../directive.ts";
import type { Mode } from "../../pool.ts";
import { parseCertificateNames } from "../port.ts";
import { BadValue } from "../values.ts";
import { hasAccessRule, removesRoute, restrictsRouting } from "./access.ts";
import type { TemplateName } from "./catalog.ts";
import { type Bind, checkFrontendLine, isSelection, parseBind } from "./frontend-lines.ts";
import { translateLines } from "./legacy.ts";
import { type Line, type Placeholders, renderLine } from "./line.ts";
import type { Overrides } from "./overrides.ts";

/** The listener of a service port, before its certificates are resolved. */
export interface ServicePort {
  readonly address: string;
  readonly port: number;
  /** File names. An empty list means plaintext. */
  readonly certificates: readonly string[];
  readonly bindOptions: Directive | undefined;
  readonly lines: readonly Directive[];
  /** True if only the `use_backend` conditions in `lines` select the backend. */
  readonly isConditional: boolean;
}

interface Head {
  readonly bind: Omit<ServicePort, "lines" | "isConditional"> | undefined;
  readonly lines: readonly Line[];
  readonly isEmpty: boolean;
}

/** Applies `FRONTEND_HEAD` and `FRONTEND_BACKEND_GLUE`. Returns undefined if they close the service port. */
export function applyServicePortTemplates(
  listener: ServicePort,
  { name, mode }: { readonly name: string; readonly mode: Mode },
  overrides: Overrides,
  common: Placeholders,
): ServicePort | undefined {
  const { address, port, certificates, bindOptions } = listener;
  const values = {
    ...common,
    bindAddr: address === "" ? "*" : address,
    servicePort: port,
    sslCert: certificates.length === 0 ? "" : ` ssl crt ${certificates.join(" crt ")}`,
    bindOptions: bindOptions === undefined ? "" : ` ${bindOptions}`,
  };
  const head = overrides.compile("FRONTEND_HEAD", {
    values,
    compile: (lines) => compileHead(lines, name, mode),
    // Without the template, a TLS port would be plaintext, and a closed port would be open.
    restricts: (text) => hasAccessRule(text) || /\sssl\s/.test(text) || !/bind\s/.test(text),
  });
  const glue = overrides.compile("FRONTEND_BACKEND_GLUE", {
    values,
    compile: (lines) => checkLines(lines, name),
    restricts: (text) => restrictsRouting(text) || removesRoute(text),
  });
  const bind = head === undefined ? listener : head.bind;
  if (bind === undefined) return reportClosedPort(overrides, "FRONTEND_HEAD", "bind", head?.isEmpty === true);
  const lines = translateLines([...(head?.lines ?? []), ...(glue ?? [["use_backend", name]])]);
  if (!lines.some(isSelection))
    return reportClosedPort(overrides, "FRONTEND_BACKEND_GLUE", "use_backend", glue?.length === 0);
  const isUnconditional = (line: Line): boolean => isSelection(line) && line.length === 2;
  return {
    ...bind,
    lines: lines.filter((line) => !isUnconditional(line)).map(renderLine),
    isConditional: !lines.some(isUnconditional),
  };
}

/** An empty template is the usual way to close a service port, so only other templates are reported. */
function reportClosedPort(overrides: Overrides, name: TemplateName, keyword: string, isEmpty: boolean): undefined {
  if (isEmpty) return;
  overrides.report(name, {
    problem: `has no ${keyword} line, so the service port is closed`,
    remedy: "add the default lines, which the template replaces; to close the port, use an empty value",
    closes: false,
  });
}

function compileHead(lines: readonly Line[], backend: string, mode: Mode): Head {
  const [first, ...others] = lines.filter(([keyword]) => keyword === "bind");
  if (others.length > 0) throw new BadValue("has several bind lines", "keep one bind line");
  const isGenerated = (line: Line, index: number): boolean =>
    line === first || (index === 0 && line[0] === "frontend") || line.join(" ") === `mode ${mode}`;
  const added = lines.filter((line, index) => !isGenerated(line, index));
  checkLines(
    added.filter((line) => !/^mode (?:http|tcp)$/.test(line.join(" "))),
    backend,
  );
  return { bind: first && toListener(parseBind(first)), lines: added, isEmpty: lines.length === 0 };
}

function toListener({ address, port, isTls, certificates, options }: Bind): Head["bind"] {
  if (isTls && certificates.length === 0)
    throw new BadValue("enables TLS without a crt option", "add crt with a file in the l7_certificates directory");
  return {
    address,
    port,
    certificates: isTls ? parseCertificateNames(certificates.join(" ")) : [],
    bindOptions: options.length === 0 ? undefined : renderLine(options),
  };
}

function checkLines(lines: readonly Line[], backend: string): readonly Line[] {
  for (const line of lines) {
    if (!isSelection(line)) checkFrontendLine(line);
    else if (line[1] !== backend) throw new BadValue("selects another backend", "use {backend}");
  }
  return lines;
}
