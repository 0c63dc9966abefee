import { tryOr } from "../../lib/error.ts";
import { parseForeignYaml } from "../../lib/formats/yaml-text.ts";
import { compareText } from "../../lib/text/compare.ts";
import { DIGEST_LENGTH } from "./api.ts";
import type { ComposeModel } from "./model.ts";

/**
 * Identifies one version of a project, given the content of its Compose files. The fingerprint is the same for all
 * directories, Compose releases and image tags. It cannot be the hash of `compose config`, whose output depends on all
 * three, and on variables that may differ between hosts. Only the services and their images come from there, because
 * one generic file can run any application through a variable or `include`.
 */
export function hashProject(
  contents: readonly Uint8Array[],
  { services }: ComposeModel,
): { readonly digests: readonly string[]; readonly fingerprint: string } {
  const texts = contents.map((content) => new TextDecoder().decode(content));
  const images = Object.entries(services)
    .sort(([a], [b]) => compareText(a, b))
    .map(([name, { image = "" }]) => [name, removeRegistry(removeTag(image))]);
  const normalized = texts.map((text) => tryOr(() => normalize(text), text));
  return { digests: contents.map(hash), fingerprint: hash(JSON.stringify([normalized, images])) };
}

/** Drops comments, formatting, the order of keys and image tags. Throws for a bad alias or an exceeded limit. */
function normalize(text: string): string {
  const documents = parseForeignYaml(text, { schema: "failsafe", merge: true });
  return JSON.stringify(
    documents.map(({ value }) => value),
    (key, value: unknown) => {
      // An extension has an effect only through its aliases, which have been resolved.
      if (key.startsWith("x-")) return undefined;
      if (key === "image" && typeof value === "string") return removeTag(value.replace(/\$\{[^}]*\}/g, "$"));
      if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
      return Object.fromEntries(Object.entries(value).sort(([a], [b]) => compareText(a, b)));
    },
  );
}

function removeTag(image: string): string {
  return image.replace(/@.*/, "").replace(/:[^/]*$/, "");
}

/** A variable can give each host its own mirror. A registry that the file spells out counts as part of the file. */
function removeRegistry(image: string): string {
  return image.replace(/^(?:[^/]*[.:][^/]*|localhost)\//, "").replace(/^library\//, "");
}

function hash(content: Uint8Array | string): string {
  return Bun.CryptoHasher.hash("sha256", content, "hex").slice(0, DIGEST_LENGTH);
}
