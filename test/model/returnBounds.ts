/**
 * Bounds in which a server is replaced by an empty one with the same id (rule M8).
 *
 * One removal gives the former self's vote no weight, because the majority that has committed it
 * outvotes the rest. So most preludes remove two of three servers. The first of them has not heard
 * of that, and would be a majority with the second one's former self.
 */
import type { NodeId } from "../../src/domain/NodeId.ts"
import { type Bounds, custom, type Wish } from "./bound.ts"
import * as Events from "./Events.ts"
import { numberOf } from "./numbering.ts"
import type { Scene } from "./Prelude.ts"
import type { Packet } from "./Server.ts"

const change = (wish: Wish, id: NodeId): number => Events.change(wish, numberOf(id), numberOf(id))

const isFor = (to: NodeId) => (packet: Packet): boolean => packet.to === to

const hasEntriesFor = (id: NodeId) => ({ message, to }: Packet): boolean =>
  to === id && message._tag === "AppendEntries" && message.entries.length > 0

/** The leader n1 takes a snapshot, and a copy of it stays under way to n3. */
const lateSnapshot: ReadonlyArray<Scene> = [
  { server: "n1", event: Events.snapshotFirst + 1 },
  { server: "n1", event: Events.resendFirst + numberOf("n3"), lingers: isFor("n3") }
]

const secondIsRemoved: Scene = { server: "n1", event: change("remove", "n2"), without: ["n2"] }
const thirdIsRemoved: Scene = { server: "n1", event: change("remove", "n3"), without: ["n2"] }
const thirdIsEmptied: Scene = { server: "n3", event: Events.startEmpty }

const thirdIsAdded: Scene = { server: "n1", event: change("add a voter", "n3"), without: ["n2"] }

/** n2 is elected and removes the other two, while n1 hears nothing and still leads term 1. */
const firstIsDeposed: ReadonlyArray<Scene> = [
  { server: "n2", event: Events.tick, without: ["n1"] },
  { server: "n2", event: change("remove", "n1"), without: ["n1"] },
  { server: "n2", event: change("remove", "n3"), without: ["n1"] }
]

/** The voter n3 loses its disk, and comes back. An answer and a snapshot for it stay under way. */
const thirdHasRejoined: ReadonlyArray<Scene> = [
  thirdIsEmptied,
  { server: "n1", event: Events.tick, lingers: ({ message }) => message._tag === "RequestReadIndexResponse" },
  { server: "n1", event: Events.snapshotFirst + 2 },
  { server: "n1", event: Events.tick, lingers: ({ message }) => message._tag === "InstallSnapshot" }
]

const returning: Partial<Bounds> = { begins: "led", disks: "waited for", heartbeats: 2, snapshots: 1 }

const votesAgain = "a server that returned empty is a voter again"

const amongOldMembers: Partial<Bounds> = {
  ...returning,
  prelude: [...lateSnapshot, secondIsRemoved, thirdIsRemoved, thirdIsEmptied, thirdIsAdded],
  log: 6,
  messages: 3,
  timeouts: 1,
  sometimes: [
    "an empty server gets a snapshot in which its former self votes",
    "a candidate asks an empty server for the vote of its former self",
    votesAgain
  ]
}

export const returnBounds: ReadonlyArray<Bounds> = [
  custom({
    ...amongOldMembers,
    name: "returns",
    about: "a removed server is back and empty, and meets a late snapshot and a candidate with the old members",
    inTests: true
  }),
  custom({
    ...amongOldMembers,
    name: "returns-crashes",
    about: "a removed server is back and empty, and power is lost at any point",
    heartbeats: 1,
    crashes: 1
  }),
  custom({
    ...amongOldMembers,
    name: "returns-disks",
    about: "a removed server is back and empty, and disks are slow",
    heartbeats: 1,
    disks: "queued"
  }),
  custom({
    ...returning,
    name: "returns-promotion",
    about: "a removed server is back and empty, and meets the snapshot and the entry that made it a voter",
    learners: 1,
    prelude: [
      ...lateSnapshot,
      { server: "n1", event: Events.tick },
      { server: "n1", event: change("promote", "n3"), lingers: isFor("n3") },
      secondIsRemoved,
      thirdIsRemoved,
      thirdIsEmptied,
      thirdIsAdded
    ],
    log: 7,
    messages: 3,
    timeouts: 1,
    sometimes: ["an empty server gets the entry that promoted its former self", votesAgain]
  }),
  custom({
    ...returning,
    name: "returns-deposed",
    about: "a removed server is back and empty, and meets a deposed leader that still counts on it",
    prelude: [
      ...firstIsDeposed,
      thirdIsEmptied,
      { server: "n1", event: Events.tick, without: ["n2"], lingers: hasEntriesFor("n3") },
      { server: "n2", event: change("add a voter", "n3"), without: ["n1"] }
    ],
    log: 7,
    messages: 3,
    proposals: 1,
    heartbeats: 1,
    timeouts: 0,
    sometimes: ["a deposed leader sends entries to an empty server", votesAgain]
  }),
  custom({
    ...returning,
    name: "returns-pair",
    about: "either of two servers is removed, returns empty and is added again, with a power loss at any point",
    nodes: 2,
    log: 6,
    messages: 2,
    emptyings: 1,
    changes: 2,
    wishes: ["remove", "add a voter"],
    timeouts: 1,
    crashes: 1,
    sometimes: [
      "a leader takes a late acknowledgement for that of an empty server",
      "an answer comes to a later life of its asker",
      votesAgain,
      "a server that returned empty leads"
    ]
  }),
  custom({
    ...returning,
    name: "returns-acknowledgements",
    about: "a removed server returns empty while its acknowledgements are under way, and is not accused",
    nodes: 2,
    prelude: [{ server: "n1", event: Events.snapshotFirst + 1 }],
    log: 5,
    messages: 3,
    emptyings: 1,
    changes: 2,
    wishes: ["remove", "add a voter"],
    heartbeats: 3,
    timeouts: 0,
    sometimes: ["a leader takes a late acknowledgement for that of an empty server", votesAgain]
  }),
  custom({
    ...returning,
    name: "lost-disks",
    about: "any voter returns empty at any time, without a removal",
    emptied: "any servers",
    log: 3,
    messages: 4,
    emptyings: 1,
    proposals: 1,
    heartbeats: 1,
    timeouts: 1,
    sometimes: [
      "a candidate asks an empty server for the vote of its former self",
      "a deposed leader sends entries to an empty server",
      "a leader takes a late acknowledgement for that of an empty server",
      votesAgain,
      "a server that returned empty leads"
    ]
  }),
  custom({
    ...returning,
    name: "lost-disks-changes",
    about: "any voter returns empty at any time, while a server is demoted or removed",
    emptied: "any servers",
    log: 3,
    messages: 3,
    emptyings: 1,
    changes: 1,
    wishes: ["demote", "remove"],
    drops: 1,
    heartbeats: 1,
    timeouts: 1,
    sometimes: ["a configuration is rolled back", votesAgain]
  }),
  custom({
    ...returning,
    name: "lost-disks-five",
    about: "one of five voters returns empty after a vote of which the leader and its majority know nothing",
    nodes: 5,
    emptied: "any servers",
    // n4 decides: it either stores the no-op for n3, or elects n2.
    prelude: [
      { server: "n1", event: Events.snapshotFirst + 1 },
      { server: "n2", event: Events.tick, without: ["n1", "n4", "n5"], lingers: isFor("n4") },
      thirdIsEmptied,
      { server: "n1", event: Events.tick, without: ["n2", "n4"], lingers: hasEntriesFor("n3") },
      { server: "n1", event: Events.tick, without: ["n2", "n4"] },
      { server: "n1", event: Events.tick, without: ["n2", "n4"] }
    ],
    log: 3,
    messages: 5,
    proposals: 1,
    heartbeats: 1,
    timeouts: 0,
    snapshots: 0,
    sometimes: ["a deposed leader sends entries to an empty server"]
  }),
  custom({
    ...returning,
    name: "lost-disks-leaver",
    about: "a voter returns empty after its vote for a removed server that has not heard of the commit",
    nodes: 4,
    emptied: "any servers",
    prelude: [
      {
        server: "n1",
        event: change("remove", "n4"),
        loses: ({ message }) => message._tag === "AppendEntries" && message.leaderCommit > 1
      },
      { server: "n4", event: Events.tick, without: ["n1", "n2"], lingers: isFor("n2") },
      thirdIsEmptied
    ],
    log: 4,
    messages: 4,
    proposals: 1,
    timeouts: 0,
    sometimes: ["a deposed leader sends entries to an empty server", votesAgain]
  }),
  custom({
    ...returning,
    name: "lost-disks-twice",
    about: "a voter returns empty a second time, and gets the messages that brought it back the first time",
    emptied: "any servers",
    prelude: thirdHasRejoined,
    log: 4,
    messages: 4,
    emptyings: 1,
    proposals: 1,
    heartbeats: 1,
    timeouts: 0,
    sometimes: ["an answer comes to a later life of its asker", votesAgain]
  })
]
