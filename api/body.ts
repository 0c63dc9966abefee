import type { GenericSchema } from "valibot";
import { messageOf } from "../lib/error.ts";
import { validate } from "../lib/schema.ts";
import { readWhole } from "../lib/stream.ts";
import { HttpError } from "./http-error.ts";

/** Enough for the longest list of nodes that one request may name, bytes. */
const MAX_BODY = 1 << 20;

/**
 * The JSON of a request's body. Throws an HttpError: 415 when it isn't said to be plain JSON in UTF-8, 413 when it is
 * too large, 400 when it isn't JSON.
 *
 * A web page can make a browser send a form here, but not JSON, unless this API agreed to it (CORS), which it never
 * does.
 */
export async function readJson(request: Request, tried: string): Promise<unknown> {
  checkHeaders(request.headers, tried);
  // Counted, because a chunked body doesn't say its length.
  const bytes = await readWhole(request.body, MAX_BODY);
  if (bytes === undefined) throw tooLarge(tried);
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (error) {
    const remedy = "send a JSON document in UTF-8, with names and text in double quotes";
    throw new HttpError(400, "invalid", { tried, said: `the body isn't JSON: ${messageOf(error)}`, remedy });
  }
}

/** Returns the validated body, or throws an HttpError 400 that names the field and shows a valid `example`. Build the
 *  schema with `strictObject`: ignoring a misspelled field could turn a dry run into a real change. */
export function validateBody<T>(schema: GenericSchema<unknown, T>, body: unknown, tried: string, example: string): T {
  return validate(schema, body, (said) => new HttpError(400, "invalid", { tried, said, remedy: `send ${example}` }));
}

function checkHeaders(headers: Headers, tried: string): void {
  const [type = "", ...parameters] = (headers.get("content-type") ?? "").toLowerCase().split(";");
  if (type.trim() !== "application/json") {
    const remedy = "send the header Content-Type: application/json";
    throw new HttpError(415, "unsupported", { tried, said: "the body must be JSON, and say so", remedy });
  }
  const charset = parameters.map((each) => each.trim()).find((each) => each.startsWith("charset="));
  if (charset !== undefined && !/^charset="?utf-8"?$/.test(charset)) {
    throw new HttpError(415, "unsupported", { tried, said: "the body isn't UTF-8", remedy: "send it in UTF-8" });
  }
  if ((headers.get("content-encoding") ?? "identity") !== "identity") {
    throw new HttpError(415, "unsupported", { tried, said: "the body is compressed", remedy: "send it as it is" });
  }
  if (Number(headers.get("content-length") ?? 0) > MAX_BODY) throw tooLarge(tried);
}

function tooLarge(tried: string): HttpError {
  const said = `the body has more than ${MAX_BODY} bytes`;
  return new HttpError(413, "invalid", { tried, said, remedy: "ask for it in several requests" });
}
