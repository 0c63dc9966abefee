import { seededRandom } from "../support/random.ts";
import { type Choices, type Input, initialInput, type Model } from "./model.ts";

export type Step =
  | { readonly kind: "add" | "change" | "remove" | "reload" | "disable" | "enable"; readonly set: Input }
  /** A restart. The command runs and the input changes while the agent is down. */
  | { readonly kind: "SIGTERM" | "SIGKILL"; readonly set: Input; readonly command?: string }
  | { readonly kind: "interfere"; readonly command: string }
  | { readonly kind: "invalid file"; readonly path: string; readonly text: string }
  | { readonly kind: "invalid settings"; readonly settings: Input };

/** Probability that a restart changes any one setting or resource. */
const CHANGE_PROBABILITY = 0.4;
/** Interference needs no new reference host, so it is cheap to repeat. */
const INTERFERENCE_PER_ROUND = 3;

/** Generates `rounds` shuffled rounds, each of which contains every step kind. */
export function generateSteps(model: Model, seed: number, rounds: number): Step[] {
  const generator = new StepGenerator(model, seed);
  for (let round = 0; round < rounds; round++) generator.addRound();
  return generator.steps;
}

export function formatStep({ kind, ...details }: Step): string {
  return `${kind} ${JSON.stringify(details, (_, value: unknown) => value ?? null)}`;
}

type Edit = "add" | "change" | "remove";

class StepGenerator {
  readonly steps: Step[] = [];
  readonly #model: Model;
  readonly #random: () => number;
  readonly #usedCommands = new Set<string>();
  #input: Input;

  constructor(model: Model, seed: number) {
    this.#model = model;
    this.#random = seededRandom(seed);
    this.#input = initialInput(model);
  }

  addRound(): void {
    const { invalidFiles, invalidSettings, resources } = this.#model;
    const interfere = () => this.#push({ kind: "interfere", command: this.#pickCommand() });
    const actions = [
      () => this.#edit("add"),
      () => this.#edit("change"),
      () => this.#edit("remove"),
      () => this.#push({ kind: "reload", set: this.#vary(resources) }),
      () => this.#restart("SIGTERM"),
      () => this.#restart("SIGKILL"),
      () => this.#toggle(),
      () => this.#push({ kind: "invalid file", ...this.#pick(invalidFiles) }),
      () => this.#push({ kind: "invalid settings", settings: this.#pick(invalidSettings) }),
      ...Array.from({ length: INTERFERENCE_PER_ROUND }, () => interfere),
    ];
    while (actions.length > 0) actions.splice(Math.floor(this.#random() * actions.length), 1)[0]?.();
  }

  #edit(kind: Edit): void {
    while (this.#possibleEdits(kind).length === 0) {
      const preparation = kind === "add" ? "remove" : "add";
      this.#push({ kind: preparation, set: this.#pick(this.#possibleEdits(preparation)) });
    }
    this.#push({ kind, set: this.#pick(this.#possibleEdits(kind)) });
  }

  #possibleEdits(kind: Edit): Input[] {
    return Object.entries(this.#model.resources).flatMap(([name, values]) =>
      values.filter((value) => classifyEdit(this.#input[name], value) === kind).map((value) => ({ [name]: value })),
    );
  }

  #restart(kind: "SIGTERM" | "SIGKILL"): void {
    const set = { ...this.#vary(this.#model.settings), ...this.#vary(this.#model.resources) };
    // Interference could delete a leftover before it is observed, so only some restarts have it.
    this.#push(
      this.#random() < 0.5 ? { kind, set } : { kind, set, command: this.#pickCommand(this.#model.foreignReplacement) },
    );
  }

  /** Other settings change too: cleanup must find resources that the current settings no longer name. */
  #toggle(): void {
    const { disabled, settings, resources } = this.#model;
    if (disabled === undefined) return;
    const enabled = Object.fromEntries(Object.keys(disabled).map((name) => [name, this.#input[name]]));
    this.#push({ kind: "disable", set: { ...this.#vary(settings), ...disabled } });
    this.#push({ kind: "enable", set: { ...this.#vary(resources), ...enabled } });
  }

  /** Picks new values for some of the names, at least one if any can change. */
  #vary(choices: Choices): Input {
    const variable = Object.entries(choices).filter(([, values]) => values.length > 1);
    if (variable.length === 0) return {};
    const forced = this.#pick(variable);
    const changed = variable.filter((entry) => entry === forced || this.#random() < CHANGE_PROBABILITY);
    return Object.fromEntries(
      changed.map(([name, values]) => [name, this.#pick(values.filter((value) => value !== this.#input[name]))]),
    );
  }

  #pickCommand(excluded?: RegExp): string {
    const commands = this.#model.interference(this.#input).filter((command) => !excluded?.test(command));
    const unused = commands.filter((command) => !this.#usedCommands.has(command));
    const command = this.#pick(unused.length > 0 ? unused : commands);
    this.#usedCommands.add(command);
    return command;
  }

  #pick<T>(items: readonly T[]): T {
    if (items.length === 0) throw new Error(`model "${this.#model.name}" has too few choices for every step kind`);
    return items[Math.floor(this.#random() * items.length)] as T;
  }

  #push(step: Step): void {
    this.steps.push(step);
    if ("set" in step) this.#input = { ...this.#input, ...step.set };
  }
}

function classifyEdit(before: unknown, after: unknown): Edit | undefined {
  if (before === after) return undefined;
  if (before === undefined) return "add";
  return after === undefined ? "remove" : "change";
}
