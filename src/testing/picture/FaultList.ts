/** Pairs the beginnings and ends of faults. */
import type { NodeId } from "../../domain/NodeId.ts"
import type { RecordedFault } from "./Recording.ts"

interface Draft extends Omit<RecordedFault, "toMs"> {
  toMs: number | undefined
}

export class FaultList {
  readonly #list: Array<Draft> = []
  readonly #positions: ReadonlyMap<NodeId, number>

  constructor(positions: ReadonlyMap<NodeId, number>) {
    this.#positions = positions
  }

  begins(kind: string, text: string, nodes: ReadonlyArray<NodeId>, fromMs: number): void {
    // When one network fault changes, the fault injector ends all network faults and begins them
    // again. So if the same fault ended at this very moment, reopen it instead of adding another.
    const same = this.#list.find((one) => one.text === text && one.toMs === fromMs)
    if (same !== undefined) same.toMs = undefined
    else {
      const positions = nodes.flatMap((id) => this.#positions.get(id) ?? [])
      this.#list.push({ fromMs, toMs: undefined, kind, text, nodes: positions })
    }
  }

  ends(text: string, toMs: number): void {
    const open = this.#list.find((one) => one.text === text && one.toMs === undefined)
    if (open !== undefined) open.toMs = toMs
  }

  finish(endMs: number): ReadonlyArray<RecordedFault> {
    return this.#list.map((one) => ({ ...one, toMs: one.toMs ?? endMs }))
  }
}
