import { readFileSync } from "node:fs";
import Ajv from "ajv/dist/2020.js";
import { parse } from "yaml";

const FILE = new URL("../../docs/reference/openapi.yaml", import.meta.url);

interface Parameter {
  readonly $ref?: string;
  readonly name: string;
  readonly in: "path" | "query";
  readonly required?: boolean;
  readonly example?: string;
}

interface Operation {
  readonly parameters?: readonly Parameter[];
  readonly responses: Readonly<Record<string, unknown>>;
}

interface Document {
  readonly paths: Readonly<Record<string, Readonly<Record<"get" | "post", Operation | undefined>>>>;
  readonly components: { readonly parameters: Readonly<Record<string, Parameter>> };
}

/** Validates server responses against docs/reference/openapi.yaml. */
export class OpenApi {
  readonly #document = parse(readFileSync(FILE, "utf8")) as Document;
  readonly #ajv = new Ajv({ strict: false });

  constructor() {
    this.#ajv.addSchema(this.#document, "api");
  }

  /** Returns the routes in the format of `GET /`. */
  routes(): string[] {
    return Object.entries(this.#document.paths).flatMap(([path, operations]) =>
      Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
    );
  }

  /** Returns the read-only requests: each path with its examples. */
  questions(): { readonly path: string; readonly target: string }[] {
    return Object.entries(this.#document.paths).flatMap(([path, { get }]) => {
      if (get === undefined || path === "/v1/events") return [];
      const parameters = (get.parameters ?? []).map((each) => this.#parameter(each)).filter((each) => each.required);
      let target = path;
      const query = new URLSearchParams();
      for (const { name, in: location, example = "" } of parameters) {
        if (location === "path") target = target.replace(`{${name}}`, encodeURIComponent(example));
        else query.set(name, example);
      }
      return [{ path, target: query.size === 0 ? target : `${target}?${query}` }];
    });
  }

  /** Describes how a JSON response violates its schema, or returns undefined if it is valid. */
  problemOf(path: string, status: number, body: unknown): string | undefined {
    const responses = this.#document.paths[path]?.get?.responses ?? {};
    const key = String(status) in responses ? String(status) : "default";
    const response = responses[key] as { readonly $ref?: string } | undefined;
    if (response === undefined) return `${path}: status ${status} isn't described`;
    const at =
      response.$ref ??
      `#/paths/${path.replaceAll("/", "~1").replace(/[{}]/g, encodeURIComponent)}/get/responses/${key}`;
    const validate = this.#ajv.compile({ $ref: `api${at}/content/application~1json/schema` });
    return validate(body) ? undefined : `${path}: ${this.#ajv.errorsText(validate.errors)}`;
  }

  #parameter(parameter: Parameter): Parameter {
    const name = parameter.$ref?.split("/").at(-1);
    return name === undefined ? parameter : (this.#document.components.parameters[name] ?? parameter);
  }
}
