/**
 * The commands of the transcripts for which Titan prints something else than etcd on purpose. The
 * page about etcd's clients lists them for users.
 */
export interface Difference {
  readonly command: RegExp
  /** A part of Titan's output. */
  readonly titan: string
  readonly because: string
}

export const differences: ReadonlyArray<Difference> = [
  {
    command: /^head -c 1400000 /,
    titan: "etcdserver: request is too large",
    because: "A value has at most 1 MiB, unless the servers have a higher --value-bytes-max. etcd allows 1.5 MiB."
  },
  {
    command: /etcdctl (?:user|role) add /,
    titan: "run titan token new --name NAME --role ROLE, and add its line to the file of titan serve --tokens",
    because: "The servers' tokens file defines users and their permissions."
  },
  {
    command: /^etcdctl member add /,
    titan: "a server joins a cluster of Titan by itself",
    because: "A new server joins by itself, with titan serve --join."
  }
]
