/** Describes faults in words, and records them for the HTML page that shows a simulated run. */
import type { NodeId } from "../../domain/NodeId.ts"
import { counted } from "../../services/text/Wording.ts"
import type { Recorder } from "../picture/Recorder.ts"
import type { Fault } from "./Faults.ts"

const percent = (share: number): string => `${Number((share * 100).toPrecision(2))} %`

const ms = (time: number): string => `${Math.round(time)} ms`

const keptText = (keepUnits: number): string =>
  keepUnits === 0
    ? ""
    : `, and keeps ${counted(Math.round(keepUnits), "write")} that it had not synced`

/** Describes a network fault that doesn't target a single node. */
const sharedText = (fault: Exclude<Fault, { readonly node: string }>): string => {
  switch (fault._tag) {
    case "Loss":
      return `${percent(fault.probability)} of all messages are lost`
    case "Duplication":
      return `${percent(fault.probability)} of all messages arrive twice`
    case "Delay":
      return `messages take ${ms(fault.delayMsMin)} to ${ms(fault.delayMsMax)}`
    case "Stragglers":
      return `${percent(fault.probability)} of all messages are up to ${ms(fault.delayMsMax)} late`
    case "CutOneWay":
      return `nothing from ${fault.from} reaches ${fault.to}`
    case "Cut":
      return `${fault.a} and ${fault.b} can't reach each other`
    case "Partition":
      return `the network is split: ${fault.groups.map((group) => group.join(" ")).join(" | ")}`
    case "Chain":
      return `servers reach only their neighbours: ${fault.order.join(" – ")}`
    case "SlowLink":
      return `messages from ${fault.from} to ${fault.to} take ${ms(fault.byMs)} longer`
    case "Reconnect":
      return `the connection between ${fault.a} and ${fault.b} is lost and made again`
  }
}

/**
 * Returns a text such as "n1's disk takes 30 ms to sync". `node` is the server that the fault
 * affects.
 */
export const faultText = (fault: Fault, node: NodeId | undefined): string => {
  if (!("node" in fault)) return sharedText(fault)
  const name = node ?? fault.node
  switch (fault._tag) {
    case "Isolate":
      return `${name} is isolated`
    case "Deaf":
      return `${name} receives nothing`
    case "Mute":
      return `${name} receives, but nothing that it sends arrives`
    case "Crash":
      return `${name} is down${keptText(fault.keepUnits)}`
    case "Pause":
      return `${name} is paused`
    case "Busy":
      return `${name} is busy, and pauses for up to ${ms(fault.pauseMsMax)}`
    case "ClockRate":
      return `${name}'s clock runs at ${percent(fault.rate)} of the right speed`
    case "ClockJump":
      return `${name}'s clock jumps ${ms(Math.abs(fault.byMs))} ${fault.byMs < 0 ? "back" : "ahead"}`
    case "WallClock":
      return `${name}'s date is ${ms(Math.abs(fault.byMs))} ${fault.byMs < 0 ? "behind" : "ahead"}`
    case "SlowApply":
      return `${name} needs ${ms(fault.applyMs)} to apply commands`
    case "SlowDisk":
      return fault.syncMs === Infinity ? `${name}'s disk hangs` : `${name}'s disk needs ${ms(fault.syncMs)} to sync`
    case "FailedSync":
      return `${name}'s disk fails to sync`
    case "FullDisk":
      return `${name}'s disk is full`
    case "NoRoom":
      return `${name}'s disk has no room for new commands`
    case "UnreadableSector":
      return `${name} can't read its disk${keptText(fault.keepUnits)}`
    case "DamagedSnapshot":
      return `${name} crashes with a damaged snapshot${keptText(fault.keepUnits)}`
  }
}

/** Returns the nodes that take part in a network fault, such as both ends of a cut link. */
const concerned = (fault: Fault): ReadonlyArray<NodeId> => {
  switch (fault._tag) {
    case "Cut":
    case "Reconnect":
      return [fault.a, fault.b]
    case "CutOneWay":
    case "SlowLink":
      return [fault.from, fault.to]
    case "Partition":
      return fault.groups.flat()
    case "Chain":
      return fault.order
    default:
      return []
  }
}

/**
 * Returns a function that records the beginning or the end of a fault. `node` is the server that
 * the fault affects, if it is a single one.
 */
export const recordFaults =
  (recorder: Recorder) => (_tag: "FaultBegins" | "FaultEnds", fault: Fault, node: NodeId | undefined): void =>
    recorder.saw({
      _tag,
      kind: fault._tag,
      text: faultText(fault, node),
      nodes: node === undefined ? concerned(fault) : [node]
    })
