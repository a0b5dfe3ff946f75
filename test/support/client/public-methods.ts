/** Derives the library's methods that take objects or callbacks from its type declarations. */
import { join } from 'node:path';
import { projectRoot } from '../../mutations/project-files.js';
import { type Declaration, readExports } from '../docs/declarations.js';

export interface PublicMethod {
  /** The names of all fields of the object types among the parameters. */
  readonly fields: ReadonlySet<string>;
  /** The names of the parameters and fields that are functions. */
  readonly callbacks: ReadonlySet<string>;
}

const METHOD_PATTERN = /^(?:function )?\w+(?:<.*?>)?\((.*)\): /;
const PRIMITIVE_PARAMETERS_PATTERN = /^(?:\w+\??: (?:string|number|boolean)(?:, |$))*$/;
/** A parameter or field whose type is a function, or a union with one. */
const CALLBACK_PATTERN = /(\w+)\??: (?:[\w |]*\()?(?:\([^()]*\) =>|\w*Handlers?<)/g;

export interface Signature {
  /** The name of a function, or `Interface.method`. */
  readonly name: string;
  readonly parameters: readonly string[];
  readonly returns: string;
}

/**
 * Returns each overload of each function and method that the module exports, such as `protocol/client/index`. An
 * overload such as `keys()` is left out, because a further argument is the parameter of another overload.
 */
export function readSignatures(module: string): Signature[] {
  return readExports(join(projectRoot(), `dist/${module}.d.ts`))
    .flatMap((declaration) =>
      declaration.signature.startsWith('interface ')
        ? declaration.members.map(({ name, signature }) => ({ name: `${declaration.name}.${name}`, signature }))
        : [declaration],
    )
    .flatMap(({ name, signature }) => {
      // Removes the nested brackets, innermost first, which leaves only the commas between parameters.
      let text = signature.replaceAll('=>', '');
      for (let last = ''; last !== text;)
        [last, text] = [text, text.replace(/<[^<>]*>|\{[^{}]*\}|(?<!\w)\([^()]*\)/g, '')];
      const [, list, returns] = /^(?:function )?\w+\((.*)\): (\w+)/.exec(text) ?? [];
      if (list === undefined || returns === undefined) return [];
      return [
        { name, parameters: Array.from(list.matchAll(/(\w+)\??:/g), ([, parameter = '']) => parameter), returns },
      ];
    })
    .filter((own, _, all) => own.parameters.length > 0 || all.filter(({ name }) => name === own.name).length === 1);
}

/** Returns each function and method that has a parameter of a type other than string, number or boolean. */
export function readPublicMethods(): Map<string, PublicMethod> {
  const exports = readExports(join(projectRoot(), 'dist/protocol/client/index.d.ts'));
  const typeByName = new Map(exports.map((declaration) => [declaration.name, declaration]));
  const parametersByMethod = new Map<string, string>();
  const add = (name: string, { signature }: Declaration) => {
    const [, parameters = ''] = METHOD_PATTERN.exec(signature) ?? [];
    // Overloads share one entry.
    if (!PRIMITIVE_PARAMETERS_PATTERN.test(parameters))
      parametersByMethod.set(name, `${parametersByMethod.get(name) ?? ''} ${parameters}`);
  };
  for (const declaration of exports) {
    if (declaration.signature.startsWith('function ')) add(declaration.name, declaration);
    if (!declaration.signature.startsWith('interface ')) continue;
    for (const member of declaration.members) add(`${declaration.name}.${member.name}`, member);
  }

  /** Appends the fields of the option types that `text` names, and of the types that those extend. */
  const withOptionTypes = (text: string): string =>
    Array.from(text.matchAll(/\b\w+(?:Options|Change)\b/g), ([name]) => typeByName.get(name))
      .map((type) => type?.signature.replace(/^\w+ \w+/, '').split(/ \{(.*)/) ?? [])
      .reduce((all, [heritage = '', fields = '']) => `${all} ${fields} ${withOptionTypes(heritage)}`, text);
  const namesIn = (text: string, pattern: RegExp) =>
    new Set(Array.from(text.matchAll(pattern), ([, name = '']) => name));
  return new Map(
    Array.from(parametersByMethod, ([name, parameters]) => {
      const text = withOptionTypes(parameters);
      return [name, { fields: namesIn(text, /(\w+)\?: /g), callbacks: namesIn(text, CALLBACK_PATTERN) }];
    }),
  );
}
