import { list, optionalPath, path, text } from "../../../agent/config/kinds.ts";

/** Certificate and ACME settings of the layer 7 load balancer. */
export const L7_TLS_SETTINGS = {
  l7_certificates: path("/etc/dcos-net/certificates", "Directory of certificates, chains and keys (PEM or DER)."),
  l7_client_authorities: optionalPath(
    "Optional CA certificates (PEM) for verifying client certificates. The label " +
      "HAPROXY_0_CLIENT_CERTIFICATE uses them.",
  ),
  l7_acme: text("", "ACME server: `letsencrypt`, `staging` or a directory URL. If empty, ACME is disabled.", 500),
  l7_acme_names: list(
    "",
    4000,
    "Hostnames that get ACME certificates. * matches each hostname in a label, and *.example.com each such subdomain.",
  ),
  l7_acme_email: text("", "Optional contact address for the ACME account. Let's Encrypt sends no expiry warnings."),
  l7_acme_authorities: optionalPath(
    "CA certificates (PEM) for verifying the ACME server. If empty, the system trust store is used.",
  ),
  l7_acme_eab_key_id: text("", "Key ID for external account binding, if the CA requires it.", 500),
  l7_acme_eab_key_file: optionalPath("File with the HMAC key (base64url) for external account binding."),
};
