/** Names the causes of a failed call to a server, so that diagnoses don't depend on wording. */

export const obstacles = [
  // The server refuses the client's token, role or address.
  "Refused",
  // The client doesn't trust the server's certificate.
  "Expired",
  "NotYetValid",
  "OtherHost",
  "OtherCa",
  // The server doesn't speak TLS, or the handshake fails for another reason.
  "WithoutTls",
  "Handshake",
  // A proxy removes the HTTP header `Upgrade`, which the client needs to open its connection.
  "Proxy",
  // The address refuses the connection, or no answer arrives in time.
  "NotListening",
  "Timeout",
  // The client sent no request, for example because the server's URL is unknown, or has no TLS to
  // protect the token.
  "NotAsked",
  // Another server than the expected one answers at the URL.
  "OtherServer",
  // The release of the server, or its feature level, is too old for this client.
  "OldRelease",
  // The server has not answered yet.
  "Pending"
] as const

export type Obstacle = (typeof obstacles)[number]

/** Explains a failed call: `reason` for people, and `obstacle`, if it is known, for code. */
export interface Explanation {
  readonly reason: string
  readonly obstacle?: Obstacle
}

export const explanation = (reason: string, obstacle: Obstacle | undefined): Explanation =>
  obstacle === undefined ? { reason } : { reason, obstacle }

const refusals: ReadonlySet<Obstacle | undefined> = new Set<Obstacle>(
  ["Refused", "Expired", "NotYetValid", "OtherHost", "OtherCa", "WithoutTls", "Handshake", "OldRelease"]
)

/** Returns true if a server runs but refuses this client, or if this client refuses it. */
export const isRefusal = ({ obstacle }: Explanation): boolean => refusals.has(obstacle)
