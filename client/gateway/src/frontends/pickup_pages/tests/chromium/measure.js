// Describes what a reader sees in each frame, and replaces the page's content with that as JSON.

const pixel = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });

// The luminance of colors that are painted over each other on white.
function luminance(colors) {
  for (const color of ['white', ...colors]) {
    pixel.fillStyle = color;
    pixel.fillRect(0, 0, 1, 1);
  }
  const linear = (value) => (value <= 10 ? value / 3294 : ((value / 255 + 0.055) / 1.055) ** 2.4);
  const [red, green, blue] = [...pixel.getImageData(0, 0, 1, 1).data].map(linear);
  return 0.2126 * red + 0.7152 * green + 0.0722 * blue;
}

function isVisible(element, box, ancestors, style) {
  const isClipped = (ancestor) => {
    const { width, height } = ancestor.getBoundingClientRect();
    return style(ancestor).overflow === 'hidden' && (width < 2 || height < 2);
  };
  return box.width > 1 && box.height > 1 && box.right > -2000 && box.left < 4000 && !ancestors.some(isClipped)
    && element.checkVisibility({ opacityProperty: true, visibilityProperty: true });
}

// Scripts can't read a marker's text, so this is everything that the browser computes it from.
function marker(item, style) {
  const list = item.parentElement;
  const counters = (style) => [style.counterReset, style.counterSet, style.counterIncrement, style.content];
  const named = [...item.ownerDocument.styleSheets].flatMap((sheet) => [...sheet.cssRules])
    .find((rule) => rule.system && rule.name === style(item).listStyleType);
  return [
    style(item).display, style(item).listStyleType, named?.cssText, item.value, list.start, list.reversed,
    [...list.children].filter((sibling) => style(sibling).display !== 'none').indexOf(item),
    [style(list), style(item), style(item, '::before'), style(item, '::marker')].map(counters),
  ].join(' ');
}

function words(frame, root = frame.contentDocument.body) {
  const document = frame.contentDocument;
  const style = (element, pseudo) => frame.contentWindow.getComputedStyle(element, pseudo);
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  const found = [];
  let previous;
  while (walker.nextNode()) {
    const element = walker.currentNode.parentElement;
    const ancestors = [];
    for (let ancestor = element; ancestor; ancestor = ancestor.parentElement) ancestors.unshift(ancestor);
    const closed = element.closest('details:not([open])');
    if (closed && !element.closest('summary')) continue;
    for (const match of walker.currentNode.data.matchAll(/\S+/g)) {
      const range = document.createRange();
      range.setStart(walker.currentNode, match.index);
      range.setEnd(walker.currentNode, match.index + match[0].length);
      const box = range.getBoundingClientRect();
      if (!isVisible(element, box, ancestors, style)) continue;
      const backgrounds = ancestors.map((ancestor) => style(ancestor).backgroundColor);
      const [paper, ink] = [luminance(backgrounds), luminance([...backgrounds, style(element).color])];
      const item = element.closest('li');
      // Where lines wrap depends on the font, so only upward jumps count.
      const isSameLine = previous && box.top < previous.bottom - 4 && box.bottom > previous.top + 4;
      found.push({
        text: match[0],
        is_above_previous: Boolean(previous) && !isSameLine && box.top < previous.top,
        is_struck: ancestors.some((ancestor) => style(ancestor).textDecorationLine.includes('line-through')),
        contrast: Math.round((10 * (Math.max(paper, ink) + 0.05)) / (Math.min(paper, ink) + 0.05)) / 10,
        direction: `${style(element).direction} ${style(element).unicodeBidi.includes('override')}`,
        marker: item && marker(item, style),
        lines: new Set([...range.getClientRects()].map((line) => line.top)).size,
      });
      previous = box;
    }
  }
  return found;
}

function view(frame) {
  return { words: words(frame), scrolls: frame.contentDocument.scrollingElement.scrollWidth > frame.clientWidth };
}

function report(describe) {
  addEventListener('load', () => {
    const views = [...document.querySelectorAll('iframe')].map(describe);
    document.body.textContent = `RESULT ${encodeURIComponent(JSON.stringify(views))} END`;
  });
}
