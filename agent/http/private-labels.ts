import { isObject } from "../../lib/formats/object.ts";
import type { Caller, Route } from "./route.ts";

// Any label can hold a credential, and Docker shows labels only to the users who control it.

const HIDDEN = "(hidden)";
/** The fields that map label names to values. Those of layer 7 labels are in `l7.values`. */
const LABEL_FIELDS = new Set(["labels", "imageLabels", "l7Labels", "values"]);

/** Returns the labels as the caller may see them. */
export function showLabels(labels: Readonly<Record<string, unknown>>, caller: Caller): Record<string, unknown> {
  return caller.hasWriteAccess() ? labels : hideValues(labels);
}

/** Hides the value of every label in a JSON response from the callers without write access. */
export function withPrivateLabels(answer: Route["answer"]): Route["answer"] {
  const replace = (key: string, value: unknown) =>
    LABEL_FIELDS.has(key) && isObject(value) ? hideValues(value) : value;
  return async (request) => {
    const mayRead = request.caller.hasWriteAccess();
    const response = await answer(request);
    return mayRead ? response : { ...response, body: JSON.parse(JSON.stringify(response.body, replace)) };
  };
}

function hideValues(labels: Readonly<Record<string, unknown>>): Record<string, string> {
  return Object.fromEntries(Object.keys(labels).map((name) => [name, HIDDEN]));
}
