import type { DiagnosisRule } from "../../agent/health/rule.ts";

export interface AttachmentObservations {
  /** The reason why the labels of attached Podman containers are not read. */
  readonly podmanNotice?: string | undefined;
}

export const ATTACHMENT_RULES: readonly DiagnosisRule<AttachmentObservations>[] = [
  {
    kind: "podman-labels-unread",
    severity: "notice",
    *find({ podmanNotice }) {
      if (podmanNotice === undefined) return;
      yield {
        object: "source podman",
        cause: podmanNotice,
        remedy:
          "to use labels for virtual IPs, routes and policies, enable and start podman.socket, or correct podman_socket and restart the agent",
      };
    },
  },
];
