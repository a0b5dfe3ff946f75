/** Compiles the steps of one client in execution order, so that the variables available to each step are known. */

import { didYouMean } from '../../../protocol/util/closest-name.js';
import type { BatchClient, BatchStep, Repetition, RunStep } from './batch.js';
import type { Expectation } from './expectation.js';
import { fillCommand } from './fill-command.js';
import { BATCH_LIMITS } from './limits.js';
import { type CommandProblem, checkCommand } from './plain-batch.js';
import { BUILT_IN_VARIABLES, type QuantityReader } from './quantities.js';
import type { RawClient, RawRunStep, RawStep } from './schema.js';
import type { BatchErrors, BatchSource, ValuePath } from './source.js';
import { createLiteralTemplate, listVariables, parseTemplate, type Template, TemplateSyntaxError } from './template.js';
import { reportUndefinedVariable } from './undefined-variables.js';

export interface StepCompilerContext {
  readonly quantities: QuantityReader;
  readonly clientNames: readonly string[];
  /** The name of the client, or of its first copy if it sets `count`. */
  readonly clientName: string;
  readonly source: BatchSource;
  readonly errors: BatchErrors;
  readonly hasDroppedParts: boolean;
}

export function compileSteps(
  raw: RawClient,
  path: ValuePath,
  context: StepCompilerContext,
): Pick<BatchClient, 'steps' | 'finally'> {
  const compiler = new StepCompiler(context);
  const steps = compiler.compileList(raw.steps ?? [], [...path, 'steps'], TOP_LEVEL_SCOPE);
  return {
    steps,
    finally: compiler.compileList(raw.finally ?? [], [...path, 'finally'], { ...TOP_LEVEL_SCOPE, inFinally: true }),
  };
}

interface StepScope {
  readonly depth: number;
  /** True inside a repeat, where `${i}` is defined. */
  readonly inRepeat: boolean;
  readonly asClient: string | null;
  readonly inFinally: boolean;
  /** The names of the enclosing steps and of the step itself. */
  readonly names: readonly string[];
}

const TOP_LEVEL_SCOPE: StepScope = { depth: 0, inRepeat: false, asClient: null, inFinally: false, names: [] };

/** Placeholder values for captured variables during validation: a number, name, duration, fence and receipt. */
const SAMPLE_VARIABLE_VALUES: readonly unknown[] = [1, 'x', '1s', 'x:1', 's0.x.1.1'];

class StepCompiler {
  readonly #context: StepCompilerContext;
  /** The path of the first `capture` of each variable. */
  readonly #captures = new Map<string, ValuePath>();
  #stepNumber = 0;

  constructor(context: StepCompilerContext) {
    this.#context = context;
  }

  compileList(raw: readonly RawStep[], path: ValuePath, scope: StepScope): BatchStep[] {
    return raw.map((rawStep, i) => {
      const own =
        rawStep.name === undefined ? [] : [this.#context.quantities.readText(rawStep.name, [...path, i, 'name'])];
      const names = [...scope.names, ...own];
      const step = this.#compileStep(rawStep, [...path, i], { ...scope, names });
      return step.kind === 'do' || names.length === 0 ? step : { ...step, title: names.join(': ') };
    });
  }

  #compileStep(raw: RawStep, path: ValuePath, scope: StepScope): BatchStep {
    const { quantities, source, errors } = this.#context;
    if ('run' in raw) return this.#compileRun(raw, path, scope);
    if ('do' in raw) {
      if (scope.depth === BATCH_LIMITS.nesting_depth_max)
        errors.add(
          source.locate(path),
          `\`do\` steps can be nested at most ${BATCH_LIMITS.nesting_depth_max} levels deep`,
        );
      const repeat = this.#compileRepeat(raw, path);
      const asClient = this.#checkClient(raw.as, [...path, 'as']) ?? scope.asClient;
      const inner = { ...scope, depth: scope.depth + 1, inRepeat: scope.inRepeat || repeat !== null, asClient };
      return { kind: 'do', steps: this.compileList(raw.do, [...path, 'do'], inner), repeat };
    }
    const location = source.locateStep(path);
    this.#stepNumber++;
    if ('sleep' in raw)
      return {
        kind: 'sleep',
        number: this.#stepNumber,
        location,
        ms: quantities.readDuration_ms(raw.sleep, [...path, 'sleep']),
      };
    if ('vanish' in raw) {
      const client = this.#checkClient(raw.vanish, [...path, 'vanish']) ?? '';
      return { kind: 'vanish', number: this.#stepNumber, location, client };
    }
    if (scope.inFinally)
      errors.add(location, 'a barrier is not allowed in `finally`, because another client may already have stopped');
    return { kind: 'barrier', number: this.#stepNumber, location, name: raw.barrier };
  }

  #compileRun(raw: RawRunStep, path: ValuePath, scope: StepScope): RunStep {
    const { quantities, source } = this.#context;
    this.#stepNumber++;
    const repeat = this.#compileRepeat(raw, path);
    const inRepeat = scope.inRepeat || repeat !== null;
    const expect: Expectation | null = raw.expect ?? null;
    // A step that is written as a plain string has no `run` key.
    const commandPath = source.has([...path, 'run']) ? [...path, 'run'] : path;
    const step: RunStep = {
      kind: 'run',
      number: this.#stepNumber,
      location: source.locateStep(path),
      command: this.#compileCommand(raw.run, commandPath, inRepeat, expect),
      expect,
      capture: [...(raw.capture ?? [])],
      within_ms: raw.within === undefined ? null : quantities.readDuration_ms(raw.within, [...path, 'within']),
      asClient: this.#checkClient(raw.as, [...path, 'as']) ?? scope.asClient,
      repeat,
    };
    if (expect !== null) this.#checkNestedTemplates(expect, [...path, 'expect'], inRepeat);
    // Check all field paths first, because a path cannot use a variable that the same step captures.
    for (const [name, field] of step.capture) this.#compileTemplate(field, [...path, 'capture', name], inRepeat);
    for (const [name] of step.capture) this.#declareCapture(name, [...path, 'capture', name]);
    return step;
  }

  #compileRepeat(raw: { repeat?: unknown; pace?: unknown }, path: ValuePath): Repetition | null {
    const { quantities, source, errors } = this.#context;
    if (raw.repeat === undefined) {
      if (raw.pace !== undefined)
        errors.add(
          source.locateKey([...path, 'pace']),
          '`pace` is the delay between repetitions, so it requires `repeat`',
        );
      return null;
    }
    const times = quantities.readCount(raw.repeat, [...path, 'repeat'], BATCH_LIMITS.runs_max);
    return { times, pace_ms: raw.pace === undefined ? 0 : quantities.readDuration_ms(raw.pace, [...path, 'pace']) };
  }

  #checkClient(name: string | undefined, path: ValuePath): string | null {
    const { clientNames, source, errors, quantities, hasDroppedParts } = this.#context;
    if (name !== undefined && !clientNames.includes(name) && !hasDroppedParts && !quantities.hasInvalidCount) {
      const advice = didYouMean(name, clientNames) || `; the clients are ${clientNames.slice(0, 8).join(', ')}`;
      errors.addOnce(`client ${name}`, source.locate(path), `unknown client ${name}${advice}`);
    }
    return name ?? null;
  }

  #declareCapture(name: string, path: ValuePath): void {
    const { quantities, source, errors } = this.#context;
    if (BUILT_IN_VARIABLES.includes(name))
      errors.add(source.locateKey(path), `${name} is a built-in variable: use another name`);
    if (quantities.variables.has(name))
      errors.add(source.locateKey(path), `${name} is already defined in \`vars\`: use another name`);
    if (!this.#captures.has(name)) this.#captures.set(name, path);
  }

  #compileCommand(text: string, path: ValuePath, inRepeat: boolean, expect: Expectation | null): Template {
    const { quantities, source, errors } = this.#context;
    const command = this.#compileTemplate(text, path, inRepeat);
    if (command === null) return createLiteralTemplate(text);
    const problem = this.#findCommandProblem(command);
    const expected: readonly string[] = expect?.error === undefined ? [] : [expect.error].flat();
    if (problem === null || expected.includes(problem.code)) return command;
    // If another value of the variable at the error would make the command valid, the mistake is in `vars`.
    const variable = listVariables(command).find(({ offset }) => offset === problem.position)?.name ?? '';
    if (quantities.variables.has(variable) && this.#findCommandProblem(command, variable) === null)
      quantities.rejectVariable(variable, path, problem.message);
    else {
      const location = problem.position === null ? source.locate(path) : source.locateInString(path, problem.position);
      // Clients that share steps through an alias can get different messages for one mistake.
      errors.addOnce(`${location.line}:${location.column}`, location, problem.message);
    }
    return command;
  }

  /** Returns a command's error if no sample values make it valid. The error's position refers to the template. */
  #findCommandProblem(command: Template, sampledVariable = ''): CommandProblem | null {
    const { quantities, clientName } = this.#context;
    const values = new Map<string, unknown>([...quantities.variables, ['i', 1], ['client', clientName], ['index', 1]]);
    values.delete(sampledVariable);
    const unbound = new Set(listVariables(command).flatMap(({ name }) => (values.has(name) ? [] : [name])));
    let first: CommandProblem | null = null;
    for (const samples of combineSampleValues([...unbound])) {
      const filled = fillCommand(command, (name) => values.get(name) ?? samples.get(name) ?? null);
      const checked = checkCommand(filled.text);
      if (!('message' in checked)) return checked.commandName === 'exit' ? EXIT_NOT_ALLOWED : null;
      first ??= { ...checked, position: checked.position === null ? null : filled.toSourcePosition(checked.position) };
    }
    return first;
  }

  /** Parses a template and checks that its variables are defined. Returns null after recording an error. */
  #compileTemplate(text: string, path: ValuePath, inRepeat: boolean): Template | null {
    const { quantities, source, errors, hasDroppedParts } = this.#context;
    let parsed: Template;
    try {
      parsed = parseTemplate(text);
    } catch (error) {
      if (!(error instanceof TemplateSyntaxError)) throw error;
      errors.add(source.locateInString(path, error.position), error.message);
      return null;
    }
    const builtIn = BUILT_IN_VARIABLES.filter((name) => name !== 'i' || inRepeat);
    const definitions = new Map<string, ValuePath>([
      ...[...quantities.variables.keys(), ...builtIn].map((name) => [name, ['vars', name]] as const),
      ...this.#captures,
    ]);
    const unknown = listVariables(parsed).filter(({ name }) => !definitions.has(name));
    for (const { name, offset } of unknown) {
      const location = source.locateInString(path, offset);
      const problem = `variable \${${name}} is not defined in \`vars\` or captured by an earlier step`;
      if (name === 'i') errors.addOnce(name, location, `${problem}; it is defined only inside a step with \`repeat\``);
      else if (!hasDroppedParts) reportUndefinedVariable({ name, location, problem }, definitions, this.#context);
    }
    return unknown.length === 0 ? parsed : null;
  }

  #checkNestedTemplates(value: unknown, path: ValuePath, inRepeat: boolean): void {
    if (typeof value === 'string') this.#compileTemplate(value, path, inRepeat);
    else if (value instanceof Object)
      for (const [key, child] of Object.entries(value)) {
        // The short forms of an expectation (a bare value or pattern) have no key in the source file.
        const childPath = [...path, Array.isArray(value) ? Number(key) : key];
        this.#checkNestedTemplates(child, this.#context.source.has(childPath) ? childPath : path, inRepeat);
      }
  }
}

const EXIT_NOT_ALLOWED: CommandProblem = {
  code: 'USAGE',
  message: '`exit` is not allowed here: a batch ends after its last step',
  position: 0,
};

function combineSampleValues(names: readonly string[]): Map<string, unknown>[] {
  let combinations = [new Map<string, unknown>()];
  for (const name of names)
    combinations = combinations
      .flatMap((combination) => SAMPLE_VARIABLE_VALUES.map((sample) => new Map([...combination, [name, sample]])))
      .slice(0, SAMPLE_COMBINATIONS_MAX);
  return combinations;
}

/** Enough to try every combination of sample values for five variables. */
const SAMPLE_COMBINATIONS_MAX = SAMPLE_VARIABLE_VALUES.length ** 5;
