/** The declaration of a soak scenario. Its command-line flags, help and configuration type derive from its options. */
import { parseInteger } from '../support/command-line.js';
import { MIB } from './measurements.js';

/** One pass criterion of a soak test, the observed result, and whether the criterion was met. */
export interface CriterionResult {
  readonly criterion: string;
  readonly observed: string;
  readonly passed: boolean;
}

export interface SoakOption<Value> {
  /** The value for a full-size run. */
  readonly default: Value;
  readonly help: string;
  /** Absent for a flag that takes no value. */
  readonly argument?: { readonly name: string; readonly defaultText: string; parse(text: string): Value };
}

type SoakOptions = Readonly<Record<string, SoakOption<unknown>>>;
export type ConfigOf<Options extends SoakOptions> = { readonly [Name in keyof Options]: Options[Name]['default'] };

export interface Scenario<Options extends SoakOptions = SoakOptions> {
  readonly description: string;
  readonly options: Options;
  run(config: ConfigOf<Options>, report: (line: string) => void): Promise<CriterionResult[]>;
}

export function defineScenario<Options extends SoakOptions>(
  description: string,
  options: Options,
  run: Scenario<Options>['run'],
): Scenario {
  return { description, options, run } as Scenario;
}

export function integer(value: number, help: string, min = 1): SoakOption<number> {
  const parse = (text: string) => parseInteger(text, min);
  return { default: value, help, argument: { name: 'n', defaultText: `${value}`, parse } };
}

/** A size that is declared and typed in MiB. The scenario receives it in bytes. */
export function mebibytes(value: number, help: string): SoakOption<number> {
  const parse = (text: string) => parseInteger(text, 1) * MIB;
  return { default: value * MIB, help, argument: { name: 'MiB', defaultText: `${value}`, parse } };
}

export function flag(help: string): SoakOption<boolean> {
  return { default: false, help };
}

export function defaultsOf<Options extends SoakOptions>(options: Options): ConfigOf<Options> {
  return Object.fromEntries(
    Object.entries(options).map(([name, option]) => [name, option.default]),
  ) as ConfigOf<Options>;
}
