const HIDDEN = "(hidden)";

/** Each pattern matches a credential, after a first group that is kept. */
const CREDENTIALS: readonly RegExp[] = [
  /()-----BEGIN [A-Z ]*PRIVATE KEY-----.*/gs,
  // crypt(3) hashes.
  /()\$(?:\d[a-z]?|y|apr1)\$[\w$./=+-]+/g,
  /(\buser\s+\S+\s+(?:insecure-)?password\s+)\S+/g,
  /(\bstats\s+auth\s+)\S+/g,
  /(\bauthorization\b\W+(?:Basic|Bearer|token)[\s\\=]+)[\w.+/=-]+/gi,
  /(\w:\/\/)[^\s/]+(?=@)/g,
];

/**
 * Removes credentials from a message. The label parsers never quote credentials, but HAProxy's errors and syntax errors
 * can quote any part of the input.
 */
export function redactCredentials(text: string): string {
  return CREDENTIALS.reduce((redacted, pattern) => redacted.replace(pattern, `$1${HIDDEN}`), text);
}
