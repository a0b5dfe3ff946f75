/** Calls a method of the public API with an unknown option and with a surplus argument. */
import { expect } from 'chai';
import type { Signature } from './public-methods.js';

const ITERATOR_TYPE = /^(?:AsyncIterable|KeyWatch|\w+Iterator)$/;

export interface Subject {
  /** The object that has the method. */
  readonly target: object;
  /** Valid arguments by parameter name. */
  readonly values: Readonly<Record<string, unknown>>;
  /** Drives a simulated clock until the promise settles. */
  readonly settle?: <T>(promise: Promise<T>) => Promise<T>;
}

/** A method that returns a promise must reject, an iterator must fail its first step, and any other method must throw. */
export async function expectUnknownArgumentsRejected(
  { name, parameters, returns }: Signature,
  { target, values, settle = (promise) => promise }: Subject,
): Promise<void> {
  const valid = parameters.map((parameter) => values[parameter]);
  const last = parameters.at(-1) ?? '';
  const hasOptions = ['options', 'change', 'spec'].includes(last);
  const withOption = hasOptions
    ? [...valid.slice(0, -1), { ...(values[last] as object), unheardOf: 1 }]
    : [...valid, { unheardOf: 1 }];
  // These methods can be event listeners, which get any arguments.
  const withSurplus = /\.(close|resign)$/.test(name)
    ? []
    : [
        [...valid, 'unheardOf'],
        [...valid, undefined, 'unheardOf'],
      ];
  for (const args of [withOption, ...withSurplus]) {
    const method: () => Promise<unknown> & AsyncIterable<unknown> = Reflect.get(target, name.replace(/.*\./, ''));
    const call = () => method.apply(target, args as []);
    const outcome: Promise<unknown> = ITERATOR_TYPE.test(returns)
      ? call()[Symbol.asyncIterator]().next()
      : ['Promise', 'WorkerHandle'].includes(returns)
        ? call()
        : (async () => void call())();
    const error = await settle(
      outcome.then(
        () => undefined,
        (reason: unknown) => reason,
      ),
    );
    expect(error, name).to.include({ code: 'INVALID', definite: true });
    expect(String(error), name).to.match(/unheardOf|has no parameter for/);
  }
}
