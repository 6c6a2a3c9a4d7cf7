/**
 * Short explanations of a cluster's problems. The header links to these instead of to online docs,
 * because the dashboard must work without internet access.
 */
import type { Finding } from "../../../server/health/Problems.ts"

export type Topic = Finding["topic"] | "page-lost"

export interface Explanation {
  readonly title: string
  readonly meaning: string
  /** Things to do. The page lists them after the advice that comes with the problem. */
  readonly steps: ReadonlyArray<string>
  /** The path of the docs page with more details, in the repository and in the npm package. */
  readonly page: string
}

export const explanations: Readonly<Record<Topic, Explanation>> = {
  "lost-quorum": {
    title: "Too few servers run",
    meaning:
      "Every write needs more than half of the servers, so that no two groups of servers can decide differently. Until enough of them run, reads and writes fail. Everything that was saved is safe as long as the disks are.",
    steps: [
      "Start the servers that are down, with their data directories. With titan dev, its terminal shows the commands. Writes then go on by themselves.",
      "If a server runs but doesn't answer, check the network between the machines. The servers beyond a broken network may have a majority, and go on.",
      "Don't restart the remaining servers or delete their data. Members can't be replaced or removed now, because that needs a majority too.",
      "Only if the missing servers are lost for good, and no new servers have replaced them, recover the cluster from a remaining one with titan recover, or restore a backup. Both can lose the latest writes."
    ],
    page: "docs/operations/recover.md#lost-quorum"
  },
  "no-leader": {
    title: "The servers have no leader",
    meaning:
      "One server, the leader, decides the order of all writes. If it fails, the others choose a new one, usually within a second. Writes wait meanwhile, and nothing that was saved is lost.",
    steps: ["titan doctor measures the connections between the servers."],
    page: "docs/operations/change.md#timeouts"
  },
  "server-down": {
    title: "A server doesn't answer",
    meaning:
      "As long as more than half of the servers run, they have all data and go on. When the server is back, it catches up by itself. Until then, the cluster survives fewer failures.",
    steps: [
      "If it has stopped, look at its log, and start it again with the same data directory. With titan dev, its terminal shows the command.",
      "If it runs, check its machine and the network to it.",
      "If its machine or disk is lost, replace the server; with --keep-voters, a spare takes its place by itself. Never start it with an empty directory and its old id."
    ],
    page: "docs/operations/change.md#members"
  },
  replacements: {
    title: "The leader replaces silent members",
    meaning:
      "With --keep-voters, servers beyond that number wait as spares. Once a voter has been silent for --replace-after, a spare that has all data takes its place. A learner that is silent for as long is removed.",
    steps: [
      "A replaced server can't return with its data. To use its machine again, start a server with an empty directory and --join.",
      "A new leader starts the wait anew."
    ],
    page: "docs/operations/change.md#keep-the-number-of-voters"
  },
  "disk-full": {
    title: "A disk is full",
    meaning:
      "A server saves every write to its disk first. Without room, it refuses more data while it leads. Reads still work, and usually deletes too. Nothing that was saved is lost.",
    steps: [],
    page: "docs/operations/watch.md#troubleshoot"
  },
  "old-leader": {
    title: "A former leader doesn't know of its successor",
    meaning:
      "It was paused or cut off, and the others chose a new leader. It can't save anything, because a write needs more than half of the servers, and those follow the new leader. It steps down as soon as it hears from them.",
    steps: [],
    page: "docs/operations/watch.md#troubleshoot"
  },
  commits: {
    title: "The cluster commits nothing",
    meaning:
      "A leader is elected, but a majority of the servers doesn't store its entries. Writes time out, and may still take effect later. No committed write is lost.",
    steps: ["Check the disks of all servers.", "Look in their logs for dropped messages and lost connections."],
    page: "docs/operations/watch.md#troubleshoot"
  },
  "not-ready": {
    title: "A server can't take part",
    meaning:
      "The server runs, but something keeps it from serving clients. If it leads, their requests fail; otherwise, clients can use the others.",
    steps: [],
    page: "docs/operations/watch.md#troubleshoot"
  },
  limits: {
    title: "A limit is near",
    meaning:
      "Limits keep a server from running out of memory or disk. Beyond a limit, it refuses requests, or its process ends.",
    steps: [],
    page: "docs/reference/limits.md"
  },
  consumers: {
    title: "A consumer is behind",
    meaning:
      "The machine keeps the events that a consumer has not handled. At the limit, the leader refuses that machine's commands.",
    steps: ["Repair the handler or its receiver. The consumer then catches up by itself."],
    page: "docs/operations/watch.md#a-consumer-falls-behind"
  },
  certificates: {
    title: "A certificate expires, or is not trusted",
    meaning:
      "Clients and the other servers connect to a server only if its certificate is valid, names it, and is from a CA that they trust.",
    steps: ["If the date is surprising, check the clock of the server's machine."],
    page: "docs/operations/deploy.md#renew"
  },
  clocks: {
    title: "The clocks differ",
    meaning:
      "Writes and locks don't depend on the time of day. But while a server with a wrong clock leads, jobs run too early or too late.",
    steps: [
      "Until the clock is right, titan transfer-leader makes another server the leader.",
      "If the server with the wrong clock has a --leader-priority, restart it without one, or it takes over again."
    ],
    page: "docs/operations/watch.md#monitor"
  },
  backups: {
    title: "A server saves no backups",
    meaning:
      "The cluster works, and the server keeps its earlier backups. But a restore from them would lose all later writes.",
    steps: ["Until the cause is removed, save a backup with titan snapshot save."],
    page: "docs/operations/recover.md#backup"
  },
  archive: {
    title: "The archive lacks writes",
    meaning:
      "The cluster works, and no write waits for the archive. But a restore from it can't return to the moments that it lacks.",
    steps: [
      "Run titan snapshot status LOCATION to see which times can be restored.",
      "Until the cause is removed, save a backup with titan snapshot save."
    ],
    page: "docs/operations/recover.md#archive"
  },
  strain: {
    title: "A server has trouble keeping up",
    meaning:
      "Requests may be slow or fail, but nothing that was saved is lost. The notice ends by itself at most 15 minutes after its cause.",
    steps: ["Run titan doctor on the machine of the server, to measure its disk and its processor."],
    page: "docs/operations/watch.md#monitor"
  },
  clusters: {
    title: "The servers belong to different clusters",
    meaning: "They refuse each other, so each group has data of its own. Clients may reach either group.",
    steps: [],
    page: "docs/operations/watch.md#troubleshoot"
  },
  copies: {
    title: "A server was started twice",
    meaning:
      "A data directory was copied, and a second process was started from the copy. Both would vote as the same server, so the others refuse one of them. This report ends 15 minutes after the last refusal.",
    steps: ["Leave the original running. Never start the copy again, because it lacks the later writes."],
    page: "docs/operations/change.md#members"
  },
  "database-files": {
    title: "A server cannot use the file of a database",
    meaning:
      "The file is damaged or missing, the disk refuses writes, or SQLite keeps failing. The server rebuilds a damaged file from its snapshot and its log, and a leader hands over first. No committed write is lost.",
    steps: ["Free some space if the disk is full.", "Replace the disk if the damage comes back."],
    page: "docs/features/sql.md"
  },
  behind: {
    title: "A server is far behind",
    meaning:
      "It lacks many recent writes, for example after a restart. If the leader failed now, this server could not replace it. It catches up by itself, unless its disk hangs.",
    steps: [],
    page: "docs/operations/watch.md#monitor"
  },
  versions: {
    title: "The servers run different versions",
    meaning: "That is normal during an upgrade. New features wait until all servers have the new version.",
    steps: [],
    page: "docs/operations/change.md#upgrade"
  },
  "joint-change": {
    title: "Several members are being changed",
    meaning: "Until the change is complete, each write needs a majority of the old voters and of the new ones.",
    steps: [],
    page: "docs/operations/change.md#members"
  },
  "page-lost": {
    title: "This page has lost its server",
    meaning:
      "One server sends this page and collects the reports of the others. It doesn't answer now, so the page shows its last report. That says nothing about the other servers.",
    steps: ["Open the dashboard of another server. This page connects again by itself."],
    page: "docs/operations/watch.md#troubleshoot"
  }
}

export const isTopic = (name: string): name is Topic => Object.hasOwn(explanations, name)
