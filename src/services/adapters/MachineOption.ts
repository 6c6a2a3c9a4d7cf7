/** The option `stateMachine` of servers and test clusters. */
import * as Layer from "effect/Layer"
import { propertiesOf } from "../../support/Properties.ts"
import type { StateMachine } from "../machine/interface/MachineService.ts"

type MachineLayer = Layer.Layer<StateMachine>

/** Returns the option's Layer, or `undefined` if the option is missing or invalid. */
export const layerOf = (given: unknown): MachineLayer | undefined =>
  [given, propertiesOf(given).layer].find((one): one is MachineLayer => Layer.isLayer(one))

export const problem = (given: unknown): string | undefined =>
  given === undefined || layerOf(given) !== undefined
    ? undefined
    : "stateMachine: expected the result of StateMachine.make, or a Layer; "
      + "list a plain object with initial and apply in machines instead"
