//! Parses HTML into a tree as a browser does, within a budget.
//!
//! A parser reopens unclosed formatting elements in every following paragraph (HTML §13.2.4.3), so the tree can be
//! quadratic in the size of the source. Parsing therefore stops as soon as the budget is spent.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

use html5ever::interface::{ElementFlags, NodeOrText, QuirksMode, TreeSink};
use html5ever::tendril::{StrTendril, TendrilSink as _};
use html5ever::{Attribute, ExpandedName, ParseOpts, QualName, local_name, ns, parse_document};

/// Browsers flatten what is nested deeper.
const MAX_DEPTH: usize = 512;
const MAX_ATTRIBUTES: usize = 64;
/// How many bytes are parsed between checks of the budget.
const CHUNK_BYTES: usize = 1 << 10;
/// The id of everything that is not kept: comments, and nodes beyond the budget.
const DISCARDED_NODE_ID: usize = usize::MAX;

/// The remaining parsing budget, which all HTML parts of a mail share.
#[derive(Clone, Copy)]
pub(crate) struct ParseBudget {
    nodes: usize,
    attribute_bytes: usize,
    /// The sum of the depths of all nodes, to which the parser's time is proportional.
    total_depth: usize,
    /// The tokenizer compares each attribute of a tag with all before it. This is an estimate, from the spaces,
    /// slashes and quotes that it reads without producing a node.
    attribute_comparisons: usize,
}

impl Default for ParseBudget {
    fn default() -> Self {
        Self {
            nodes: 100_000,
            attribute_bytes: 4 << 20,
            total_depth: 4 << 20,
            attribute_comparisons: 1 << 27,
        }
    }
}

pub(super) struct Dom {
    /// The first is the document.
    nodes: Vec<Node>,
}

pub(super) struct Node {
    pub(super) data: NodeData,
    pub(super) children: Vec<usize>,
    parent: Option<usize>,
    depth: usize,
}

pub(super) enum NodeData {
    Document,
    Text(StrTendril),
    Element(Element),
}

pub(super) struct Element {
    pub(super) name: Rc<QualName>,
    pub(super) attributes: Vec<Attribute>,
}

impl Element {
    pub(super) fn tag(&self) -> &str {
        &self.name.local
    }

    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes
            .iter()
            .find(|attribute| &*attribute.name.local == name)
            .map(|attribute| &*attribute.value)
    }

    /// The source of an `<img>`.
    pub(super) fn picture_url(&self) -> Option<&str> {
        let first_srcset_url = || self.attribute("srcset")?.split_ascii_whitespace().next();
        self.attribute("src").filter(|url| !url.trim_ascii().is_empty()).or_else(first_srcset_url)
    }
}

/// The bytes after which an attribute can start. Indentation counts once.
fn count_separators(html: &str) -> usize {
    let pairs = html.bytes().zip(html.bytes().skip(1));
    pairs
        .filter(|(byte, next)| !(byte.is_ascii_whitespace() && next.is_ascii_whitespace()))
        .filter(|(byte, _)| matches!(byte, 0..=b' ' | b'/' | b'"' | b'\''))
        .count()
}

impl Dom {
    /// None if the document exceeds a limit.
    pub(super) fn parse(mut html: &str, budget: &mut ParseBudget) -> Option<Self> {
        let document = Node { data: NodeData::Document, children: Vec::new(), parent: None, depth: 0 };
        let sink = Sink {
            dom: RefCell::new(Self { nodes: vec![document] }),
            budget: Cell::new(*budget),
            is_budget_exceeded: Cell::new(false),
            attribute_separator_count: Cell::new(0),
            empty_name: Rc::new(QualName::new(None, ns!(), local_name!(""))),
        };
        let mut options = ParseOpts::default();
        options.tree_builder.scripting_enabled = false;
        // The tokenizer would drop one at the start of each chunk.
        options.tokenizer.discard_bom = false;
        let mut parser = parse_document(sink, options);
        while !html.is_empty() {
            let (chunk, rest) = (CHUNK_BYTES..CHUNK_BYTES + 4)
                .find_map(|end| html.split_at_checked(end))
                .unwrap_or((html, ""));
            parser.process(chunk.into());
            let sink = &parser.tokenizer.sink.sink;
            let separators = count_separators(chunk);
            let earlier_separators =
                sink.attribute_separator_count.replace(sink.attribute_separator_count.get() + separators);
            *budget = sink.budget.get();
            budget.attribute_comparisons =
                budget.attribute_comparisons.saturating_sub(earlier_separators * separators);
            sink.budget.set(*budget);
            if sink.is_budget_exceeded.get() || budget.attribute_comparisons == 0 {
                return None;
            }
            html = rest;
        }
        let sink = parser.finish();
        *budget = sink.budget.get();
        (!sink.is_budget_exceeded.get()).then(|| sink.dom.into_inner())
    }

    pub(super) fn node(&self, id: usize) -> Option<&Node> {
        self.nodes.get(id)
    }

    /// A node and all below it, in document order, without the contents of templates.
    pub(super) fn descendants(&self, id: usize) -> impl Iterator<Item = (usize, &Node)> {
        let mut pending = vec![id];
        std::iter::from_fn(move || {
            let id = pending.pop()?;
            let node = self.node(id)?;
            if !matches!(&node.data, NodeData::Element(element) if element.tag() == "x-template") {
                pending.extend(node.children.iter().rev());
            }
            Some((id, node))
        })
    }

    /// The elements with this tag at or below a node.
    pub(super) fn find_elements<'a>(
        &'a self,
        id: usize,
        tag: &'a str,
    ) -> impl Iterator<Item = (usize, &'a Element)> {
        self.descendants(id).filter_map(move |(id, node)| match &node.data {
            NodeData::Element(element) if element.tag() == tag => Some((id, element)),
            _ => None,
        })
    }

    pub(super) fn element(&self, id: usize) -> Option<&Element> {
        if let NodeData::Element(element) = &self.node(id)?.data { Some(element) } else { None }
    }

    /// All text below a node.
    pub(super) fn text(&self, id: usize) -> String {
        self.descendants(id).filter_map(|(_, node)| node.text()).collect()
    }

    fn detach(&mut self, id: usize) {
        let parent = self.nodes.get_mut(id).and_then(|node| node.parent.take());
        if let Some(siblings) =
            parent.and_then(|parent| self.nodes.get_mut(parent)).map(|node| &mut node.children)
            && let Some(index) = siblings.iter().rposition(|sibling| *sibling == id)
        {
            siblings.remove(index);
        }
    }
}

impl Node {
    pub(super) fn text(&self) -> Option<&str> {
        if let NodeData::Text(text) = &self.data { Some(text) } else { None }
    }
}

#[derive(Clone)]
struct Handle {
    id: usize,
    name: Rc<QualName>,
}

struct Sink {
    dom: RefCell<Dom>,
    budget: Cell<ParseBudget>,
    is_budget_exceeded: Cell<bool>,
    /// How many spaces, slashes and quotes were read since the last node.
    attribute_separator_count: Cell<usize>,
    empty_name: Rc<QualName>,
}

impl Sink {
    /// Returns false once any limit is exceeded.
    fn spend_budget(&self, nodes: usize, attribute_bytes: usize, depth: usize) -> bool {
        let old = self.budget.get();
        let new = ParseBudget {
            nodes: old.nodes.saturating_sub(nodes),
            attribute_bytes: old.attribute_bytes.saturating_sub(attribute_bytes),
            total_depth: old.total_depth.saturating_sub(depth),
            ..old
        };
        self.budget.set(new);
        self.attribute_separator_count.set(0);
        if new.nodes == 0 || new.attribute_bytes == 0 || new.total_depth == 0 || depth > MAX_DEPTH {
            self.is_budget_exceeded.set(true);
        }
        !self.is_budget_exceeded.get()
    }

    fn create_node(&self, data: NodeData, attribute_bytes: usize) -> usize {
        if !self.spend_budget(1, attribute_bytes, 0) {
            return DISCARDED_NODE_ID;
        }
        let nodes = &mut self.dom.borrow_mut().nodes;
        nodes.push(Node { data, children: Vec::new(), parent: None, depth: 0 });
        nodes.len() - 1
    }

    fn unnamed_handle(&self, id: usize) -> Handle {
        Handle { id, name: self.empty_name.clone() }
    }

    fn parent(&self, id: usize) -> Option<usize> {
        self.dom.borrow().node(id)?.parent
    }

    /// Inserts a child before a sibling, or else at the end.
    fn insert(&self, parent: usize, before: Option<usize>, child: NodeOrText<Handle>) -> Option<()> {
        let mut dom = self.dom.borrow_mut();
        if let NodeOrText::AppendNode(node) = &child {
            dom.detach(node.id);
        }
        let Node { children, depth, .. } = dom.node(parent)?;
        let index = before.and_then(|before| children.iter().rposition(|child| *child == before));
        let (index, depth) = (index.unwrap_or(children.len()), depth + 1);
        let previous = index.checked_sub(1).and_then(|index| children.get(index)).copied();
        let id = match (child, previous.and_then(|previous| dom.nodes.get_mut(previous))) {
            (NodeOrText::AppendText(text), Some(Node { data: NodeData::Text(previous), .. })) => {
                previous.push_tendril(&text);
                self.attribute_separator_count.set(0);
                return Some(());
            }
            (NodeOrText::AppendText(text), _) => {
                drop(dom);
                let id = self.create_node(NodeData::Text(text), 0);
                dom = self.dom.borrow_mut();
                id
            }
            (NodeOrText::AppendNode(node), _) => node.id,
        };
        self.spend_budget(0, 0, depth);
        let node = dom.nodes.get_mut(id)?;
        (node.parent, node.depth) = (Some(parent), depth);
        dom.nodes.get_mut(parent)?.children.insert(index, id);
        Some(())
    }
}

impl TreeSink for Sink {
    type Handle = Handle;
    type Output = Self;
    type ElemName<'a> = ExpandedName<'a>;

    fn finish(self) -> Self {
        self
    }

    // Errors are repaired as in a browser.
    fn parse_error(&self, _message: Cow<'static, str>) {}

    fn get_document(&self) -> Handle {
        self.unnamed_handle(0)
    }

    fn elem_name<'a>(&'a self, target: &'a Handle) -> ExpandedName<'a> {
        target.name.expanded()
    }

    fn create_element(&self, name: QualName, mut attributes: Vec<Attribute>, _flags: ElementFlags) -> Handle {
        let bytes = attributes.iter().map(|attribute| size_of::<Attribute>() + attribute.value.len()).sum();
        attributes.truncate(MAX_ATTRIBUTES);
        let name = Rc::new(name);
        Handle {
            id: self.create_node(NodeData::Element(Element { name: name.clone(), attributes }), bytes),
            name,
        }
    }

    fn create_comment(&self, _text: StrTendril) -> Handle {
        self.attribute_separator_count.set(0);
        self.unnamed_handle(DISCARDED_NODE_ID)
    }

    fn create_pi(&self, _target: StrTendril, _data: StrTendril) -> Handle {
        self.unnamed_handle(DISCARDED_NODE_ID)
    }

    fn append(&self, parent: &Handle, child: NodeOrText<Handle>) {
        self.insert(parent.id, None, child);
    }

    fn append_based_on_parent_node(&self, element: &Handle, previous: &Handle, child: NodeOrText<Handle>) {
        match self.parent(element.id) {
            Some(parent) => self.insert(parent, Some(element.id), child),
            None => self.insert(previous.id, None, child),
        };
    }

    fn append_doctype_to_document(&self, _name: StrTendril, _public: StrTendril, _system: StrTendril) {}

    // Not called, since the filter renames templates before parsing.
    fn get_template_contents(&self, target: &Handle) -> Handle {
        target.clone()
    }

    fn same_node(&self, one: &Handle, other: &Handle) -> bool {
        one.id == other.id && Rc::ptr_eq(&one.name, &other.name)
    }

    fn set_quirks_mode(&self, _mode: QuirksMode) {}

    fn append_before_sibling(&self, sibling: &Handle, child: NodeOrText<Handle>) {
        if let Some(parent) = self.parent(sibling.id) {
            self.insert(parent, Some(sibling.id), child);
        }
    }

    fn add_attrs_if_missing(&self, target: &Handle, attributes: Vec<Attribute>) {
        if let Some(Node { data: NodeData::Element(element), .. }) =
            self.dom.borrow_mut().nodes.get_mut(target.id)
        {
            for attribute in attributes {
                if element.attributes.len() < MAX_ATTRIBUTES
                    && element.attribute(&attribute.name.local).is_none()
                {
                    element.attributes.push(attribute);
                }
            }
        }
    }

    fn remove_from_parent(&self, target: &Handle) {
        self.dom.borrow_mut().detach(target.id);
    }

    fn reparent_children(&self, node: &Handle, parent: &Handle) {
        let children =
            self.dom.borrow_mut().nodes.get_mut(node.id).map(|node| std::mem::take(&mut node.children));
        for child in children.unwrap_or_default() {
            self.insert(parent.id, None, NodeOrText::AppendNode(self.unnamed_handle(child)));
        }
    }

    fn allow_declarative_shadow_roots(&self, _parent: &Handle) -> bool {
        false
    }
}
