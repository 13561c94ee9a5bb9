// Describes a letter as the exhibit has it, and as the recipient's page does. Needs measure.js and `letterOf`.

const split = (text) => text.split(/\s+/).filter(Boolean);
const generatedWords = (text) => [...text.matchAll(/w\d+/g)];

function exhibit(mail) {
  const spans = letterOf(new TextEncoder().encode(mail)).sections.flatMap(({ content }) => content);
  const shown = ({ text, mark }) => (mark === 'picture' || mark === 'embedded' ? ` ${text} ` : text);
  const text = spans.filter(({ mark }) => mark !== 'link' && mark !== 'gap').map(shown).join('');
  const struck = spans.filter(({ mark }) => mark === 'struck').flatMap(({ text }) => generatedWords(text));
  const places = text.split('\n').flatMap((line) => generatedWords(line).map(({ 0: word, index }) => {
    const count = (mark) => split(line.slice(0, index)).filter((one) => one === mark).length;
    return `${word}: level ${count('>')}, column ${count('|')}, struck ${struck.some(([one]) => one === word)}`;
  }));
  return { words: split(text).filter((word) => !/^[>|¦]$/.test(word)), places };
}

function recipient(letter) {
  const walker = letter.ownerDocument.createTreeWalker(letter, NodeFilter.SHOW_TEXT);
  const places = [];
  while (walker.nextNode()) {
    const ancestors = [];
    for (let node = walker.currentNode.parentElement; node; node = node.parentElement) ancestors.unshift(node);
    const named = (name) => ancestors.filter(({ localName }) => localName === name);
    const [cell] = named('td');
    const edges = (element) => element.getBoundingClientRect();
    const headings = cell ? [...cell.closest('table').rows[0].cells] : [];
    const column = cell ? headings.findIndex((heading) => Math.abs(edges(heading).left - edges(cell).left) < 2) : 0;
    for (const [word] of generatedWords(walker.currentNode.data)) {
      places.push(`${word}: level ${named('blockquote').length}, column ${column}, struck ${named('s').length > 0}`);
    }
  }
  return { words: split(letter.innerText.replace(/[[\]]/g, ' ')), places };
}

function compare(frame, mail) {
  const letter = frame.contentDocument.querySelector('article');
  const fontSize = (element) => parseFloat(frame.contentWindow.getComputedStyle(element).fontSize);
  return {
    exhibit: exhibit(mail),
    recipient: recipient(letter),
    view: { ...view(frame), words: words(frame, letter) },
    clips_table: [...letter.querySelectorAll('.table')].some((box) => box.scrollWidth > box.clientWidth + 1),
    min_font_size: Math.min(...[...letter.querySelectorAll('*')].map(fontSize)),
  };
}
