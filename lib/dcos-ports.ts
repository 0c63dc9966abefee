/** The gossip ports in a DC/OS cluster: the port of a host that runs the DC/OS publisher, and the default port. */
export const DCOS_GOSSIP_PORTS: readonly number[] = [62_502, 62_501];
