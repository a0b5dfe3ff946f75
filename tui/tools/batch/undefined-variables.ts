/** Reports an undefined variable once, however many steps use it. */
import { findClosestName } from '../../../protocol/util/closest-name.js';
import type { BatchErrors, BatchSource, SourceLocation, ValuePath } from './source.js';

interface VariableUse {
  readonly name: string;
  readonly location: SourceLocation;
  readonly problem: string;
}

/** `definitions` has the path of each defined variable. If several uses agree, the definition has the typo. */
export function reportUndefinedVariable(
  { name, location, problem }: VariableUse,
  definitions: ReadonlyMap<string, ValuePath>,
  { source, errors }: { readonly source: BatchSource; readonly errors: BatchErrors },
): void {
  const names = [...definitions.keys()];
  const meant = findClosestName(name, names) ?? names.find((other) => findClosestName(other, [name]) !== undefined);
  const path = definitions.get(meant ?? '') ?? [];
  const isUnused = meant !== undefined && source.has(path) && source.countReferences(meant) === 0;
  const definition = source.locateKey(path);
  if (isUnused && source.countReferences(name) > 1) {
    const message = `variable ${meant} is never used, and \${${name}} in line ${location.line} is not defined; did you mean ${name}?`;
    errors.addOnce(name, definition, message);
  } else {
    const origin = isUnused ? `, as in line ${definition.line}` : '';
    errors.addOnce(name, location, meant === undefined ? problem : `${problem}; did you mean \${${meant}}${origin}?`);
  }
}
