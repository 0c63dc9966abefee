import { gauge, labelled, type Metric } from "../../api/metric.ts";

/** Certificates that are told, those that end first, to bound the number of series. */
const CERTIFICATES_TOLD = 100;

/** Certificates of the balancers of layer 7; none where they are off. */
export const TLS_METRICS: readonly Metric[] = [
  labelled(
    "gauge",
    "dcos_net_l7_certificate_end_timestamp_seconds",
    "file",
    "Last moment of a certificate that clients see, seconds since 1970; of the 100 that end first.",
    ({ state }) =>
      [...(state.tls()?.certificates ?? [])]
        .sort((a, b) => a.until - b.until)
        .slice(0, CERTIFICATES_TOLD)
        .map(({ file, until }) => [file, until / 1000]),
  ),
  gauge(
    "dcos_net_l7_certificate_problems",
    "Files of certificates that can't be used, or not for long, and host names for which an ACME server gives none.",
    ({ state }) => {
      const tls = state.tls();
      return tls === undefined ? 0 : tls.problems.length + tls.refusals.length;
    },
  ),
];
