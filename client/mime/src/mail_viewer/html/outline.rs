//! What the filter must know of a document's shape before it writes an element or a style sheet.

use std::collections::HashMap;

use super::dom::{Dom, Element, NodeData};
use super::rules::RULES;

#[derive(Default)]
pub(super) struct Outline {
    shapes: HashMap<usize, Shape>,
    /// For each tag, `.class` and `#id`, and for `*`.
    pub(super) targets: HashMap<String, Target>,
    /// The size of the longest value of each `data-` attribute.
    pub(super) data_bytes: HashMap<String, u64>,
    pub(super) depth: u64,
    /// The most children that an element has.
    pub(super) breadth: u64,
    /// Whether separate tables seem to share their columns, which a phone would squeeze differently in each.
    pub(super) has_split_table: bool,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Shape {
    /// How many levels of elements lie below it.
    pub(super) levels: usize,
    /// Whether a sibling has words, so that the two could stand side by side.
    has_neighbor: bool,
    pub(super) may_be_column: bool,
    /// Whether it is a table, or a part of one, with a row of several columns. Spacers around one cell don't count.
    pub(super) has_columns: bool,
    children: u64,
    children_with_words: usize,
    rows: usize,
    /// The most cells in one of its rows.
    cells: u64,
}

/// The elements that a selector may match.
#[derive(Clone, Copy, Default)]
pub(super) struct Target {
    pub(super) count: u64,
    pub(super) may_be_column: bool,
}

impl Outline {
    pub(super) fn of(dom: &Dom) -> Self {
        let mut outline = Self::default();
        let elements = outline.list_elements(dom);
        for (id, element, parent) in elements.iter().rev() {
            outline.add_to_parent(*id, element.tag(), *parent);
        }
        // For each number of columns: how many tables have it, and whether one of them is a single row.
        let mut tables = HashMap::<u64, (usize, bool)>::new();
        for (id, element, parent) in elements {
            let (parent_shape, tag) = (outline.shape(parent), element.tag());
            let is_in_line =
                dom.element(parent).is_some_and(|parent| !RULES.elements.blocks.has(parent.tag()));
            let shape = outline.shapes.entry(id).or_default();
            shape.has_neighbor = parent_shape.children_with_words
                > usize::from(shape.children_with_words > 0)
                || is_in_line && parent_shape.has_neighbor;
            shape.may_be_column = shape.has_neighbor && !matches!(tag, "a" | "img");
            let shape = *shape;
            if tag == "table" && shape.has_columns && shape.cells > 2 {
                let (count, has_single_row) = tables.entry(shape.cells).or_default();
                (*count, *has_single_row) = (*count + 1, *has_single_row || shape.rows == 1);
            }
            outline.breadth = outline.breadth.max(shape.children);
            outline.add_names(element, shape.may_be_column);
            for attribute in element.attributes.iter().filter(|one| one.name.local.starts_with("data-")) {
                let longest = outline.data_bytes.entry(attribute.name.local.to_string()).or_default();
                *longest = (*longest).max(attribute.value.len() as u64);
            }
        }
        outline.depth = outline.shape(0).levels as u64;
        outline.has_split_table =
            tables.values().any(|(count, has_single_row)| *count > 1 && *has_single_row);
        outline
    }

    pub(super) fn shape(&self, id: usize) -> Shape {
        self.shapes.get(&id).copied().unwrap_or_default()
    }

    /// Each element that is written, with its parent, in document order. Counts the texts on the way.
    fn list_elements<'a>(&mut self, dom: &'a Dom) -> Vec<(usize, &'a Element, usize)> {
        let (mut elements, mut pending) = (Vec::new(), vec![(0, 0)]);
        while let Some((id, parent)) = pending.pop() {
            let Some(node) = dom.node(id) else { continue };
            match &node.data {
                NodeData::Element(element) if RULES.elements.dropped_with_content.has(element.tag()) => {
                    continue;
                }
                NodeData::Element(element) => elements.push((id, element, parent)),
                NodeData::Text(text) if RULES.patterns.word.is_match(text) => {
                    self.shapes.entry(parent).or_default().children_with_words += 1;
                }
                NodeData::Text(_) | NodeData::Document => {}
            }
            pending.extend(node.children.iter().rev().map(|child| (*child, id)));
        }
        elements
    }

    fn add_to_parent(&mut self, id: usize, tag: &str, parent: usize) {
        let mut shape = self.shape(id);
        if tag == "tr" {
            (shape.rows, shape.cells) = (1, shape.children);
            shape.has_columns =
                shape.children_with_words > 1 || shape.children_with_words > 0 && shape.cells > 3;
        }
        let parent = self.shapes.entry(parent).or_default();
        parent.levels = parent.levels.max(shape.levels + 1);
        parent.children += 1;
        parent.children_with_words += usize::from(shape.children_with_words > 0);
        if matches!(tag, "tr" | "thead" | "tbody" | "tfoot") {
            parent.rows += shape.rows;
            parent.cells = parent.cells.max(shape.cells);
            parent.has_columns |= shape.has_columns;
        }
    }

    fn add_names(&mut self, element: &Element, may_be_column: bool) {
        let classes = element.attribute("class").unwrap_or_default().split_ascii_whitespace();
        let names = classes
            .map(|class| format!(".{class}"))
            .chain(element.attribute("id").map(|id| format!("#{id}")));
        for name in names.chain(["*".to_owned(), element.tag().to_owned()]) {
            let target = self.targets.entry(name).or_default();
            target.count += 1;
            target.may_be_column |= may_be_column;
        }
    }
}
