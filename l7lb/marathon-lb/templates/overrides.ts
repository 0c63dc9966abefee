import { type LabelProblem, type Labels, UNREADABLE } from "../port.ts";
import { BadValue } from "../values.ts";
import { hasAccessRule } from "./access.ts";
import { DEFAULT_TEXT, PORT_TEMPLATES, type TemplateName } from "./catalog.ts";
import { expandPlaceholders, type Line, type Placeholders, parseLine, splitLines } from "./line.ts";

export interface OverrideOptions {
  readonly labels: Labels;
  readonly index: number;
  /** The `l7_templates` setting. */
  readonly allowsLabels: boolean;
  /** The operator's templates, which apply to every port that has no label of the same name. */
  readonly defaults: Labels;
  readonly report: (problem: LabelProblem) => void;
}

export interface TemplateUse<T> {
  readonly values: Placeholders;
  /** Throws a BadValue if the lines cannot be applied. */
  readonly compile: (lines: readonly Line[]) => T;
  /** Returns true if the port must be closed when this text cannot be applied. Defaults to `hasAccessRule`. */
  readonly restricts?: (text: string) => boolean;
}

/** The templates that override marathon-lb's defaults for one port. */
export class Overrides {
  readonly #options: OverrideOptions;
  readonly #usedLabels = new Set<string>();
  readonly #restricting = new Set<TemplateName>();

  constructor(options: OverrideOptions) {
    this.#options = options;
  }

  /** Returns undefined if the default applies. An override that cannot be applied is reported and ignored entirely. */
  compile<T>(name: TemplateName, { values, compile, restricts = hasAccessRule }: TemplateUse<T>): T | undefined {
    const { allowsLabels, report } = this.#options;
    for (const { label, text, isTrusted } of this.#listSources(name)) {
      this.#usedLabels.add(label);
      const lines = splitLines(text);
      if (isDefault(name, lines)) return undefined;
      try {
        // An empty template contains no configuration, so it needs no permission.
        if (!isTrusted && lines.length > 0 && text !== UNREADABLE)
          throw new BadValue(
            "contains raw HAProxy configuration, but template labels are disabled",
            "use the standard labels, or enable the l7_templates setting",
          );
        const compiled = compile(parseTemplate(lines, values, allowsLabels));
        if (restricts(text)) this.#restricting.add(name);
        return compiled;
      } catch (error) {
        if (!(error instanceof BadValue)) throw error;
        report({ label, problem: error.message, remedy: error.remedy, closes: restricts(text) });
      }
    }
    return undefined;
  }

  /** Returns marathon-lb's default lines. Throws a BadValue if a value cannot be inserted. */
  expandDefault(name: TemplateName, values: Placeholders): Line[] {
    return parseTemplate(DEFAULT_TEXT[name], values, this.#options.allowsLabels);
  }

  /** The applied templates that could restrict access. */
  get restricting(): ReadonlySet<TemplateName> {
    return this.#restricting;
  }

  has(name: TemplateName): boolean {
    return this.#listSources(name).length > 0;
  }

  /** Reports a problem with the template that is in effect for `name`. */
  report(name: TemplateName, problem: Omit<LabelProblem, "label">): void {
    this.#options.report({ label: this.#listSources(name)[0]?.label ?? this.#labelOf(name), ...problem });
  }

  /** Reports the template labels that the port's other labels do not select. */
  reportUnused(): void {
    const { labels, report } = this.#options;
    for (const name of Object.keys(PORT_TEMPLATES) as TemplateName[]) {
      const label = this.#labelOf(name);
      const text = labels[label];
      if (text === undefined || this.#usedLabels.has(label) || isDefault(name, splitLines(text))) continue;
      report({
        label,
        problem: "has no effect, as in marathon-lb, because the port's mode, check and labels select other templates",
        remedy: "remove the label, or use the template that matches the port's labels",
        closes: false,
        isNote: !hasAccessRule(text),
      });
    }
  }

  #labelOf(name: string): string {
    return `HAPROXY_${this.#options.index}_${name}`;
  }

  #listSources(name: TemplateName): { readonly label: string; readonly text: string; readonly isTrusted: boolean }[] {
    const { labels, defaults, allowsLabels } = this.#options;
    const [label, variable] = [this.#labelOf(name), `HAPROXY_${name}`];
    const [own, shared] = [name in PORT_TEMPLATES ? labels[label] : undefined, defaults[variable]];
    return [
      ...(own === undefined ? [] : [{ label, text: own, isTrusted: allowsLabels }]),
      ...(shared === undefined ? [] : [{ label: variable, text: shared, isTrusted: true }]),
    ];
  }
}

function isDefault(name: TemplateName, lines: readonly string[]): boolean {
  return lines.join("\n").replace(/ +/g, " ") === DEFAULT_TEXT[name].join("\n");
}

function parseTemplate(lines: readonly string[], values: Placeholders, areTrusted: boolean): Line[] {
  const parsed = lines.map((line) => parseLine(expandPlaceholders(line, values, areTrusted)));
  // A user list has its backend's name here, and the prefix `user_` in marathon-lb.
  const rename = (word: string): string => word.replace(`(user_${values["backend"]})`, `(${values["backend"]})`);
  return parsed.filter((line) => line.length > 0).map((line) => line.map(rename));
}
