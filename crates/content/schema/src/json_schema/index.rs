//! Checks the form of a schema's documents, and finds what a `$ref` names. A URL is only a name here.

use std::collections::BTreeMap;

use super::keywords::{Draft, Shape};
use super::value::Value;
use super::{clip, show};
use crate::Strictness;
use crate::limits::LINKED_BYTES_MAX;

/// Each relative URL repeats its base, so the size of the text does not bound the size of the URLs.
const URL_BYTES_MAX: usize = 2 * LINKED_BYTES_MAX;

pub(super) struct Index<'a> {
    /// The references, each after those that it refers to, and then the schema itself.
    documents: &'a [(String, Value)],
    strictness: Strictness,
    resources: Vec<Resource<'a>>,
    /// The resource that a URL names in a document. `None` if the URL is ambiguous there.
    urls: BTreeMap<(String, usize), Option<usize>>,
    /// By resource and name.
    anchors: BTreeMap<(usize, &'a str), Option<&'a Value>>,
    /// By name and resource. `$recursiveAnchor` has the empty name.
    dynamic_anchors: BTreeMap<&'a str, BTreeMap<usize, &'a Value>>,
    /// The resource of each schema that has been visited, by its address.
    homes: BTreeMap<*const Value, usize>,
    /// The resource at the top of the schema itself.
    main: usize,
    url_bytes: usize,
}

/// A document, or a schema with an `$id`.
struct Resource<'a> {
    top: &'a Value,
    url: String,
    document: usize,
    draft: Draft,
}

pub(super) enum Target<'a> {
    Schema(&'a Value),
    Metaschema(String),
    /// The target depends on the path that validation took.
    Dynamic,
}

impl<'a> Index<'a> {
    pub(super) fn new(
        documents: &'a [(String, Value)],
        strictness: Strictness,
    ) -> Result<Self, String> {
        let mut index = Self {
            documents,
            strictness,
            resources: Vec::new(),
            urls: BTreeMap::new(),
            anchors: BTreeMap::new(),
            dynamic_anchors: BTreeMap::new(),
            homes: BTreeMap::new(),
            main: 0,
            url_bytes: 0,
        };
        let mut tops = Vec::new();
        for (document, (name, top)) in documents.iter().enumerate() {
            let url = index.join(None, split(name).0)?;
            index.main = index.add(Resource { top, url, document, draft: Draft::V7 });
            index.visit(top, index.main, &mut String::new())?;
            tops.push(index.main);
        }
        // A relative name also stands for its place beside the schema's `$id`.
        for (document, ((name, _), top)) in documents.iter().zip(tops).enumerate() {
            let url = index.join(Some(index.main), split(name).0)?;
            index.urls.entry((url, document)).or_insert(Some(top));
        }
        Ok(index)
    }

    pub(super) fn top(&self) -> &'a Value {
        self.resources[self.main].top
    }

    pub(super) fn draft(&self, schema: &Value) -> Draft {
        self.resources[self.home(schema)].draft
    }

    /// Resolves `link`, which is the value of `keyword` in `schema`.
    pub(super) fn resolve(
        &mut self,
        schema: &Value,
        keyword: &str,
        link: &str,
    ) -> Result<Target<'a>, String> {
        let (from, (url, fragment)) = (self.home(schema), split(link));
        let fault =
            |index: &Self, fault| index.fault(from, format!("{keyword} {} {fault}", show(link)));
        let mut resource = from;
        if !url.is_empty() {
            let (absolute, plain) = (self.join(Some(from), url)?, self.join(None, url)?);
            resource = match self.find(&absolute, from).or_else(|| self.find(&plain, from)) {
                Some(found) => found.ok_or_else(|| fault(self, "names several schemas"))?,
                None if Draft::at(&absolute).is_some() => {
                    return Ok(Target::Metaschema(format!("{absolute}#{fragment}")));
                }
                None => {
                    let unknown = "is neither in the schema nor among its references, and nothing is fetched: register it, and list it as a reference";
                    return Err(fault(self, unknown));
                }
            };
        }
        let fragment = unescape(fragment);
        let anchors = self.dynamic_anchors.get(fragment.as_str());
        if let Some(anchors) = anchors.filter(|it| keyword != "$ref" && it.contains_key(&resource))
        {
            // The outermost anchor counts, and validation always begins at the top.
            match anchors.get(&self.main) {
                Some(outermost) => return Ok(Target::Schema(outermost)),
                None if anchors.len() > 1 => return Ok(Target::Dynamic),
                None => {}
            }
        }
        let found = self.locate(resource, &fragment);
        let (target, home) = found.ok_or_else(|| fault(self, "does not name one schema"))?;
        // It may lie under a keyword that no draft has.
        self.visit(target, home, &mut clip(&fragment).to_owned())?;
        Ok(Target::Schema(target))
    }

    /// The schema at an anchor or a JSON pointer, and the resource around it.
    fn locate(&self, mut home: usize, fragment: &str) -> Option<(&'a Value, usize)> {
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return Some(((*self.anchors.get(&(home, fragment))?)?, home));
        }
        let (mut value, mut parent) = (self.resources[home].top, "");
        for token in fragment.split('/').skip(1) {
            value = match value {
                // The normalized form sorts an `enum`.
                Value::Array(items) if parent != "enum" => items.get(token.parse::<usize>().ok()?),
                _ => value.get(&token.replace("~1", "/").replace("~0", "~")),
            }?;
            home = self.homes.get(&std::ptr::from_ref(value)).copied().unwrap_or(home);
            parent = token;
        }
        Some((value, home))
    }

    /// Prefers the document of `from`, then the nearest one before it: references may share a name or an `$id`.
    fn find(&self, url: &str, from: usize) -> Option<Option<usize>> {
        let key = (url.to_owned(), self.resources[from].document);
        let nearest = [self.urls.range(..=&key).next_back(), self.urls.range(&key..).next()];
        nearest.into_iter().flatten().find(|it| it.0.0 == url).map(|it| *it.1)
    }

    fn visit(&mut self, schema: &'a Value, home: usize, path: &mut String) -> Result<(), String> {
        if !matches!(schema, Value::Object(_) | Value::Bool(_)) {
            return Err(
                self.fault(home, format!("#{path} must be a schema: an object, true or false"))
            );
        }
        if self.homes.contains_key(&std::ptr::from_ref(schema)) {
            return Ok(());
        }
        let home = self.identify(schema, home)?;
        self.homes.insert(schema, home);
        let outer = path.len();
        for (keyword, value) in schema.members() {
            let Some(shape) = self.resources[home].draft.shape(keyword) else { continue };
            path.extend(["/", keyword]);
            if let Err(wanted) = shape.check(value, self.strictness_in(home)) {
                return Err(self.fault(home, format!("#{path} must be {wanted}")));
            }
            let inner = path.len();
            for (token, child) in children(shape, value) {
                path.push_str(&token);
                self.visit(child, home, path)?;
                path.truncate(inner);
            }
            path.truncate(outer);
        }
        Ok(())
    }

    /// Notes the `$id` and the anchors of `schema`, and returns its resource.
    fn identify(&mut self, schema: &'a Value, mut home: usize) -> Result<usize, String> {
        let Resource { top, document, mut draft, .. } = self.resources[home];
        let is_top = std::ptr::eq(top, schema);
        if is_top || schema.get("$id").or_else(|| schema.get("id")).is_some() {
            draft = self.declared_draft(schema, home)?.unwrap_or(draft);
        }
        let text = |keyword| draft.get(schema, keyword).and_then(Value::as_str);
        let hidden = !is_top && draft < Draft::V2019 && schema.get("$ref").is_some();
        let id = text("$id").or_else(|| text("id")).filter(|_| !hidden);
        let (url, fragment) = split(id.unwrap_or_default());
        if is_top {
            self.resources[home].draft = draft;
        }
        if !url.is_empty() {
            let url = self.join(Some(home), url)?;
            if is_top {
                self.urls.insert((url.clone(), document), Some(home));
                self.resources[home].url = url;
            } else {
                home = self.add(Resource { top: schema, url, document, draft });
            }
        }
        for name in [Some(fragment), text("$anchor"), text("$dynamicAnchor")].into_iter().flatten()
        {
            let known = self.anchors.entry((home, name)).or_insert(Some(schema));
            *known = known.filter(|it| std::ptr::eq(*it, schema));
        }
        let recursive = draft.get(schema, "$recursiveAnchor") == Some(&Value::Bool(true))
            && std::ptr::eq(self.resources[home].top, schema);
        if let Some(name) = text("$dynamicAnchor").or_else(|| recursive.then_some("")) {
            self.dynamic_anchors.entry(name).or_default().insert(home, schema);
        }
        Ok(home)
    }

    fn declared_draft(&self, schema: &Value, home: usize) -> Result<Option<Draft>, String> {
        let Some(url) = schema.get("$schema").and_then(Value::as_str) else { return Ok(None) };
        // A metaschema among the references stands for its own draft, unless it picks the keywords itself.
        let referred = || {
            let metaschema = &self.resources[self.find(split(url).0, home)??];
            metaschema.top.get("$vocabulary").is_none().then_some(metaschema.draft)
        };
        match Draft::at(url).or_else(referred) {
            None if self.strictness_in(home) == Strictness::Strict => Err(format!(
                "$schema {} is not draft 4, 6, 7, 2019-09 or 2020-12, and nothing is fetched",
                show(url)
            )),
            draft => Ok(draft),
        }
    }

    fn add(&mut self, resource: Resource<'a>) -> usize {
        let (key, at) = ((resource.url.clone(), resource.document), self.resources.len());
        self.urls.entry(key).and_modify(|it| *it = None).or_insert(Some(at));
        self.resources.push(resource);
        at
    }

    fn join(&mut self, base: Option<usize>, url: &str) -> Result<String, String> {
        let base = base.map_or("", |it| &self.resources[it].url);
        self.url_bytes += base.len() + url.len();
        if self.url_bytes > URL_BYTES_MAX {
            return Err(format!("its URLs have more than {URL_BYTES_MAX} bytes when written out"));
        }
        Ok(join(base, url))
    }

    fn home(&self, schema: &Value) -> usize {
        self.homes.get(&std::ptr::from_ref(schema)).copied().unwrap_or(self.main)
    }

    /// The name of the reference that holds `resource`.
    fn reference(&self, resource: usize) -> Option<&str> {
        let document = self.resources[resource].document;
        (document + 1 < self.documents.len()).then(|| self.documents[document].0.as_str())
    }

    /// References are already stored, so they are parsed leniently.
    fn strictness_in(&self, resource: usize) -> Strictness {
        self.reference(resource).map_or(self.strictness, |_| Strictness::Lenient)
    }

    fn fault(&self, resource: usize, fault: String) -> String {
        match self.reference(resource) {
            Some(name) => format!("the reference {}: {fault}", show(name)),
            None => fault,
        }
    }
}

/// The schemas in a keyword's value, each with the end of its pointer.
fn children(shape: Shape, value: &Value) -> Vec<(String, &Value)> {
    match (shape, value) {
        (Shape::Schemas | Shape::SchemaOrSchemas, Value::Array(items)) => {
            items.iter().enumerate().map(|(at, it)| (format!("/{at}"), it)).collect()
        }
        (Shape::Schema | Shape::SchemaOrSchemas, _) => vec![(String::new(), value)],
        (Shape::SchemaByName | Shape::SchemaByPattern | Shape::SchemaOrNamesByName, _) => {
            let names =
                |it: &Value| shape == Shape::SchemaOrNamesByName && matches!(it, Value::Array(_));
            let schemas = value.members().iter().filter(|it| !names(&it.1));
            schemas.map(|(name, it)| (format!("/{}", clip(name)), it)).collect()
        }
        _ => Vec::new(),
    }
}

/// A URL and its fragment.
fn split(link: &str) -> (&str, &str) {
    link.split_once('#').unwrap_or((link, ""))
}

/// Resolves as in RFC 3986, section 5.2, but the base may be relative too.
fn join(base: &str, url: &str) -> String {
    let scheme_end = |it: &str| {
        it.find([':', '/', '?']).filter(|at| it[*at..].starts_with(':')).map_or(0, |at| at + 1)
    };
    let origin_end = |it: &str| match it[scheme_end(it)..].strip_prefix("//") {
        Some(host) => it.len() - host.len() + host.find(['/', '?']).unwrap_or(host.len()),
        None => scheme_end(it),
    };
    let (origin, path) = base.split_at(origin_end(base));
    let path = path.split('?').next().unwrap_or_default();
    let whole = match path.rfind('/') {
        _ if url.is_empty() => return base.to_owned(),
        _ if scheme_end(url) > 0 => url.to_owned(),
        _ if url.starts_with("//") => [&base[..scheme_end(base)], url].concat(),
        _ if url.starts_with('/') => [origin, url].concat(),
        Some(last) => [origin, &path[..=last], url].concat(),
        None => [origin, if origin.contains("//") { "/" } else { "" }, url].concat(),
    };
    let (origin, path) = whole.split_at(origin_end(&whole));
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match (segment, segments.as_slice()) {
            (".", _) | ("..", [""]) => {}
            ("..", [.., last]) if *last != ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    origin.to_owned() + &segments.join("/")
}

/// Decodes `%20` and the like.
fn unescape(fragment: &str) -> String {
    let mut parts = fragment.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let byte = part.get(..2).and_then(|hex| u8::from_str_radix(hex, 16).ok());
        bytes.push(byte.unwrap_or(b'%'));
        bytes.extend(part.bytes().skip(if byte.is_some() { 2 } else { 0 }));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
