/** The filter that hides only heartbeats. */
import type { Filter } from "../../../../src/ui/picture/model/Filter.ts"

export const everything: Filter = {
  hiddenNodes: new Set(),
  hiddenKinds: new Set(),
  key: "",
  hasHeartbeats: false,
  only: undefined,
  always: new Set()
}
