/** The start of the default net.ipv4.ip_local_port_range, which each container has for itself. */
export const FIRST_CLIENT_PORT = 32_768;
