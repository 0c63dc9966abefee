// Files are recognized by their content. The name only indicates what the operator intends a file to be.

const EXTENSIONS = "pem|crt|cer|cert|key|chain|bundle";
const CERTIFICATE_EXTENSION = new RegExp(`\\.(?:${EXTENSIONS})$`, "i");
const BACKUP_SUFFIX =
  /(?:[~#]|[._-](?:bak|backup|old|orig|sw[op]|te?mp|part|partial|disabled|(?:dpkg|ucf)-\w+|rpm(?:new|save|orig)))$/i;
/** These suffixes also occur in hostnames, so they mark a backup only after a certificate extension. */
const VERSION_SUFFIX = new RegExp(
  `\\.(?:${EXTENSIONS})[._-](?:new|save|off|expired|revoked|bak|old)?(?:[._-]?\\d[\\dT:._-]*)?$`,
  "i",
);

/** Returns true if the name promises a certificate or key, so that any other content is an error. */
export function hasCertificateExtension(file: string): boolean {
  return CERTIFICATE_EXTENSION.test(file);
}

/** Returns true for backups and temporary files, such as `shop.pem~`, `shop.pem.tmp` and `shop.pem.2025-01-31`. */
export function isBackup(file: string): boolean {
  return BACKUP_SUFFIX.test(file) || VERSION_SUFFIX.test(file);
}

/** Returns true for `default.pem`, `default` with another extension, and files in the directory `default`. */
export function isDefaultFile(file: string): boolean {
  return /(?:^|\/)default(?:\.[^/]*)?$/.test(file) || file.startsWith("default/");
}
