/** Maps the addresses that members advertise to the addresses at which this node reaches them through NAT. */
export interface AddressTranslation {
  /** Returns true if only neighbors can connect to the member at `address`, or to this node if it is omitted. */
  isMasqueraded(address?: string): boolean;
  /** Records the source of an authenticated datagram from the member named `sender`. */
  observe(sender: string, from: string): void;
  /** Returns the destinations of a datagram. The list is empty if no path is known. */
  routeDatagram(to: string): readonly string[];
  /** Returns the endpoint to connect to, or undefined if no path is known. */
  routeConnection(to: string): string | undefined;
}
