/** Maximum length of a DNS label (RFC 1035 section 2.3.4). */
const LABEL_BYTES = 63;
/** Fast path: most names are already valid labels. */
const VALID_LABEL = /^[a-z0-9](?:[-a-z0-9]*[a-z0-9])?$/;

/**
 * Converts a task or framework name to a DNS label, as DC/OS does (mesos_state:label/1). Applies
 * {@link labelCharacters}, trims hyphens from both ends and truncates to 63 characters. If truncation leaves trailing
 * hyphens, those hyphens are replaced with the next letters and digits from the truncated part. The result may be
 * empty.
 */
export function dcosLabel(text: string): string {
  // Marathon's names and VIP labels start with a slash.
  const plain = text.startsWith("/") ? text.slice(1) : text;
  if (plain.length <= LABEL_BYTES && VALID_LABEL.test(plain)) return plain;
  const sanitized = labelCharacters(text).replace(/^-+/, "");
  const truncated = sanitized.slice(0, LABEL_BYTES);
  const label = truncated.replace(/-+$/, "");
  if (label.length === truncated.length || sanitized.length < LABEL_BYTES) return label;
  return (
    label +
    sanitized
      .slice(LABEL_BYTES)
      .replaceAll("-", "")
      .slice(0, LABEL_BYTES - label.length)
  );
}

/** Converts each dot-separated part to a label and drops empty labels: `/api.hello` becomes `api.hello`. */
export function dcosFragment(text: string): string {
  return mapLabels(text, dcosLabel);
}

/** Lowercases the text, replaces `_` and `.` with `-`, and removes all other characters that are invalid in a label. */
export function labelCharacters(text: string): string {
  return text
    .replace(/[A-Z]/g, (letter) => letter.toLowerCase())
    .replace(/[_.]/g, "-")
    .replace(/[^-a-z0-9]/g, "");
}

/** Applies `label` to each dot-separated part and drops empty results. */
export function mapLabels(text: string, label: (part: string) => string): string {
  if (!text.includes(".")) return label(text);
  return text
    .split(".")
    .map(label)
    .filter((part) => part !== "")
    .join(".");
}
