/**
 * Lets a program use the same layer for several clusters. Effect builds a layer only once, whatever
 * services it is given. A client's layer that is provided with two clusters would otherwise reach
 * the first cluster in both places.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"

/**
 * Returns a layer that is built once for each instance of `service`. `make` must return a new layer
 * each time. Constant layers inside it are still shared, unless they use `Layer.fresh`.
 */
export const layerPer = <I, S extends object, A, E, R>(
  service: Context.Key<I, S>,
  make: () => Layer.Layer<A, E, R>
): Layer.Layer<A, E, R | I> => {
  const layers = new WeakMap<S, Layer.Layer<A, E, R>>()
  return Layer.flatMap(Layer.fresh(Layer.effectContext(Effect.context<I>())), (context) => {
    const instance = Context.get(context, service)
    const layer = layers.get(instance) ?? make()
    layers.set(instance, layer)
    return layer
  })
}
