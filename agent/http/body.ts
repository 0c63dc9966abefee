import type { GenericSchema } from "valibot";
import { readWhole } from "../../lib/clients/stream.ts";
import { messageOf } from "../../lib/error.ts";
import { findJsonExcess } from "../../lib/formats/limits.ts";
import { isObject } from "../../lib/formats/object.ts";
import { validate } from "../../lib/formats/schema.ts";
import type { HttpRequest } from "../../lib/listeners/http-server.ts";
import { separateExtraFields } from "./extra-fields.ts";
import { HttpError } from "./http-error.ts";

/** Maximum body size in bytes. Fits the longest node list that a request may contain. */
const MAX_BODY_BYTES = 1 << 20;

/** Keyed by request body, so that the server reports these fields for every route without help from its handler. */
const ignoredFields = new WeakMap<object, readonly string[]>();

/**
 * Parses a JSON request body. Throws an HttpError: 415 unless the headers declare uncompressed UTF-8 JSON, 413 if the
 * body is too large, or 400 if it is malformed.
 * Requiring the JSON content type blocks cross-site requests. Browsers send that type to another origin only after a
 * CORS preflight, and this API approves no preflight.
 */
export async function readJson(request: HttpRequest, tried: string): Promise<unknown> {
  checkHeaders(request.headers, tried);
  // Enforce the limit while reading, because a chunked body has no Content-Length.
  const bytes = await readWhole(request.body, MAX_BODY_BYTES);
  if (bytes === undefined) throw bodyTooLargeError(tried);
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    const excess = findJsonExcess(text);
    if (excess !== undefined) throw new Error(excess.reason);
    return JSON.parse(text);
  } catch (error) {
    const remedy = "send UTF-8 JSON with keys and strings in double quotes";
    throw new HttpError(400, "invalid", { tried, reason: `the body is not valid JSON: ${messageOf(error)}`, remedy });
  }
}

/**
 * Returns the validated body, or throws an HttpError 400 that names the invalid field and shows a valid `example`.
 * Build the schema with `strictObject`, so that misspelled fields are rejected and other extra fields are reported.
 */
export function validateBody<T>(schema: GenericSchema<unknown, T>, body: unknown, tried: string, example: string): T {
  const toError = (reason: string): HttpError =>
    new HttpError(400, "invalid", { tried, reason, remedy: `send ${example}` });
  const { known, extra } = separateExtraFields(schema, body, toError);
  if (isObject(body)) ignoredFields.set(body, extra);
  return validate(schema, known, toError);
}

/** Returns the paths of the fields that {@link validateBody} ignored in this body. */
export function listIgnoredFields(body: unknown): readonly string[] {
  return (isObject(body) && ignoredFields.get(body)) || [];
}

function checkHeaders(headers: Headers, tried: string): void {
  const [type = "", ...parameters] = (headers.get("content-type") ?? "").toLowerCase().split(";");
  if (type.trim() !== "application/json") {
    const remedy = "send the header Content-Type: application/json";
    throw new HttpError(415, "unsupported", { tried, reason: "the content type is not JSON", remedy });
  }
  const charset = parameters.map((each) => each.trim()).find((each) => each.startsWith("charset="));
  if (charset !== undefined && !/^charset="?utf-8"?$/.test(charset)) {
    throw new HttpError(415, "unsupported", {
      tried,
      reason: "the body is not UTF-8",
      remedy: "encode the body as UTF-8",
    });
  }
  if ((headers.get("content-encoding") ?? "identity") !== "identity") {
    throw new HttpError(415, "unsupported", {
      tried,
      reason: "the body is compressed",
      remedy: "send the body uncompressed",
    });
  }
  if (Number(headers.get("content-length") ?? 0) > MAX_BODY_BYTES) throw bodyTooLargeError(tried);
}

function bodyTooLargeError(tried: string): HttpError {
  const reason = `the body exceeds ${MAX_BODY_BYTES} bytes`;
  return new HttpError(413, "invalid", { tried, reason, remedy: "split the body into several requests" });
}
