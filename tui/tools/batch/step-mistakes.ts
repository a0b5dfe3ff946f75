/** Mistakes in the steps of a batch file that are valid YAML. */
import { isPair, isScalar, type Scalar, visit } from 'yaml';
import type { FileMistake, YamlFile } from '../../../protocol/config/yaml-file.js';
import type { SourceMessage } from './yaml-numbers.js';

/** YAML appends a list item that is indented too far to the text before it, so that its step would never run. */
export function findFoldedSteps(file: YamlFile, text: string): FileMistake[] {
  return listUnquotedStepTexts(file).flatMap(([start, end]) => {
    const item = /\n *(?=- [a-z])/.exec(text.slice(start, end));
    if (item === null) return [];
    const message = 'this step continues the text of the line before it: align it with the other steps';
    return { ...file.locateOffset(start + item.index + item[0].length), message };
  });
}

/** Finds a comment that looks like an argument, as in `produce orders #17`. */
export function findHiddenText(file: YamlFile, text: string): SourceMessage[] {
  return listUnquotedStepTexts(file).flatMap(([, end]) => {
    const [, word] = /^ (#[^\s#]+)/.exec(text.slice(end, end + HIDDEN_TEXT_LENGTH_MAX)) ?? [];
    if (word === undefined) return [];
    return {
      offset: end + 1,
      message: `${word} starts a comment: to keep it, put the whole text in quotes; for a comment, add a space after the #`,
    };
  });
}

const HIDDEN_TEXT_LENGTH_MAX = 40;

/** Returns the source range of each plain scalar inside `steps` or `finally`. */
function listUnquotedStepTexts({ document }: YamlFile): NonNullable<Scalar['range']>[] {
  const ranges: NonNullable<Scalar['range']>[] = [];
  visit(document, {
    Scalar(_, { type, range }, path) {
      const isInStep = path.some(
        (node) => isPair(node) && isScalar(node.key) && /^(steps|finally)$/.test(String(node.key.value)),
      );
      if (type === 'PLAIN' && range && isInStep) ranges.push(range);
    },
  });
  return ranges;
}
