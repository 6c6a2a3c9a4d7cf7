/**
 * Bounds with changes of the membership or transfers of leadership. In all of them the first server
 * already leads, so that requests come early.
 */
import { type Bounds, custom, type Wish } from "./bound.ts"
import type { Sometimes } from "./Properties.ts"

const asked: ReadonlyArray<Sometimes> = ["a leader is elected", "an entry is committed"]

const removal: ReadonlyArray<Wish> = ["remove"]

const removed: ReadonlyArray<Sometimes> = [
  ...asked,
  "a configuration is rolled back",
  "a change waits for an entry of its leader's term",
  "a change waits for the one before it",
  "a leader that removed itself steps down",
  "a server that removed itself stands once more",
  "a server that was removed asks for votes",
  "a server hears that it was removed",
  "an election is won by transfer",
  "a leader that removed itself is followed by its chosen successor"
]

const learned: ReadonlyArray<Sometimes> = [
  ...asked,
  "a learner is promoted",
  "a learner has an entry that is not committed without it"
]

export const membershipBounds: ReadonlyArray<Bounds> = [
  custom({
    name: "removals",
    about: "servers are removed one after another, including leaders, in three terms",
    begins: "led",
    terms: 3,
    log: 4,
    messages: 4,
    changes: 2,
    wishes: removal,
    disks: "waited for",
    sometimes: removed,
    inTests: true
  }),
  custom({
    name: "removals-crashes",
    about: "a server is removed, and power is lost at any point",
    begins: "led",
    terms: 3,
    log: 3,
    messages: 3,
    changes: 1,
    crashes: 1,
    wishes: removal,
    disks: "waited for",
    sometimes: removed.filter((one) => one !== "a change waits for the one before it"),
    inTests: true
  }),
  custom({
    name: "learners",
    about: "servers are promoted and demoted",
    begins: "led",
    learners: 1,
    terms: 3,
    log: 4,
    messages: 4,
    changes: 2,
    wishes: ["promote", "demote"],
    disks: "waited for",
    sometimes: [...learned, "a configuration is rolled back", "a leader that removed itself steps down"],
    inTests: true
  }),
  custom({
    name: "newcomers",
    about: "a server that belongs to no cluster is added, gets a snapshot and is promoted, also by a later leader",
    begins: "led",
    newcomers: 1,
    log: 5,
    messages: 3,
    timeouts: 1,
    heartbeats: 2,
    changes: 1,
    snapshots: 1,
    wishes: ["add a voter"],
    disks: "waited for",
    sometimes: [...learned, "a learner is promoted by a later leader", "a newcomer learns of its cluster"],
    inTests: true
  }),
  custom({
    name: "joint",
    about: "one server replaces another by joint consensus",
    begins: "led",
    nodes: 4,
    learners: 1,
    log: 4,
    messages: 5,
    timeouts: 1,
    changes: 1,
    wishes: ["remove one and promote another"],
    disks: "waited for",
    sometimes: [
      ...learned,
      "a joint configuration is left by another leader",
      "only one of two majorities has an uncommitted entry"
    ],
    inTests: true
  }),
  custom({
    name: "transfers",
    about: "leadership is handed over while commands arrive",
    begins: "led",
    terms: 3,
    log: 4,
    messages: 4,
    timeouts: 2,
    proposals: 1,
    transfers: 1,
    disks: "waited for",
    sometimes: [
      ...asked,
      "an election is won by transfer",
      "a transfer is given up",
      "a proposal is refused while leadership is handed over"
    ],
    inTests: true
  }),
  custom({
    name: "barrier",
    about: "the case for rule M1: two of four servers are removed by leaders that do not know of each other",
    begins: "led",
    nodes: 4,
    terms: 3,
    log: 3,
    messages: 5,
    timeouts: 3,
    changes: 2,
    wishes: removal,
    disks: "waited for",
    sometimes: [...asked, "a configuration is rolled back", "a change waits for an entry of its leader's term"]
  }),
  custom({
    name: "joint-terms",
    about: "one server replaces another by joint consensus, in three terms",
    begins: "led",
    nodes: 4,
    learners: 1,
    terms: 3,
    log: 4,
    messages: 4,
    timeouts: 2,
    changes: 1,
    wishes: ["remove one and promote another"],
    disks: "waited for",
    sometimes: [...learned, "only one of two majorities has an uncommitted entry"]
  }),
  custom({
    name: "joint-leader",
    about: "two of three servers are replaced at once, and a new leader completes the change",
    begins: "led",
    learners: 1,
    log: 4,
    messages: 4,
    timeouts: 1,
    heartbeats: 1,
    changes: 1,
    wishes: ["remove one and promote another"],
    disks: "waited for",
    sometimes: [...learned, "a joint configuration is left by another leader"]
  }),
  custom({
    name: "transfers-removals",
    about: "leadership is handed over, and a server removed",
    begins: "led",
    terms: 3,
    log: 4,
    messages: 4,
    timeouts: 2,
    changes: 1,
    transfers: 1,
    wishes: removal,
    disks: "waited for",
    sometimes: [...removed, "a transfer is given up"]
  }),
  custom({
    name: "removals-disks",
    about: "servers are removed while disks are slow",
    begins: "led",
    terms: 3,
    log: 3,
    messages: 3,
    changes: 1,
    wishes: removal,
    sometimes: [...asked, "a configuration is rolled back", "a leader that removed itself steps down"]
  }),
  custom({
    name: "removals-pre-vote",
    about: "default elections, and a server that is removed",
    begins: "led",
    terms: 3,
    log: 3,
    messages: 3,
    timeouts: 3,
    changes: 1,
    elections: "pre-vote",
    wishes: removal,
    disks: "waited for",
    sometimes: [...asked, "a leader that removed itself steps down", "a pre-vote is denied"]
  }),
  custom({
    name: "everything-asked",
    about: "two changes of any kind to three servers, one of them a learner",
    begins: "led",
    learners: 1,
    log: 4,
    messages: 3,
    timeouts: 2,
    changes: 2,
    wishes: ["promote", "demote", "remove", "remove one and promote another"],
    disks: "waited for",
    sometimes: learned
  })
]
