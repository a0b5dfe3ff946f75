/** Matches the paths of a copied folder to those at its destination, which can have another Unicode normalization. */
import { getOrInsert } from '../../../../../protocol/util/maps.js';

/** Returns the directory of a file or directory, with its trailing slash, or '' at the top. */
const parentOf = (path: string) => path.slice(0, path.lastIndexOf('/', path.length - 2) + 1);

/** Groups the paths and all their directories by their composed form. A directory ends with a slash. */
export function groupByComposedForm(paths: Iterable<string>): Map<string, Set<string>> {
  const groups = new Map<string, Set<string>>();
  for (const file of paths)
    for (let path = file; path !== ''; path = parentOf(path)) {
      const forms = getOrInsert(groups, path.normalize('NFC'), () => new Set());
      if (forms.has(path)) break;
      forms.add(path);
    }
  return groups;
}

/**
 * Returns a function that gives each of `sources` its own destination: the exact path if that exists, or else an
 * existing path in another form. `toNewName` chooses the form of a name that does not exist in its directory.
 */
export function matchPathForms(
  sources: Iterable<string>,
  existing: Iterable<string>,
  toNewName: (name: string, directory: string) => string,
): (source: string) => string {
  const [sourceForms, existingForms] = [groupByComposedForm(sources), groupByComposedForm(existing)];
  const match = (path: string): string => {
    const composed = path.normalize('NFC');
    const forms = existingForms.get(composed);
    // Sources that differ only in their form are different files, and must stay apart.
    if (path === '' || forms?.has(path) || sourceForms.get(composed)?.size !== 1) return path;
    const [first] = forms ?? [];
    if (first !== undefined) return forms?.has(composed) ? composed : first;
    const parent = parentOf(path);
    const directory = match(parent);
    return directory + toNewName(path.slice(parent.length), directory);
  };
  return match;
}
