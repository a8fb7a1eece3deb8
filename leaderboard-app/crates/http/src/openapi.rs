//! Generates a description in OpenAPI 3.1, with schemas and examples from the types of real
//! responses.

use std::collections::BTreeMap;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::problem::Code;
use crate::protection::Scopes;
use crate::routes::Route;

mod operation;
mod shared;

pub use operation::Operation;
pub use shared::{NAME, NAME_BYTES_MAX, name_schema};

/// A description that is being written.
pub struct Document {
    schemas: SchemaGenerator,
    /// The schemas that come from no type, by name.
    defined: Map<String, Value>,
    /// By path, and then by method.
    pub paths: BTreeMap<String, Map<String, Value>>,
    tags: Vec<Value>,
}

impl Default for Document {
    fn default() -> Self {
        let settings = SchemaSettings::draft2020_12().for_serialize().with(|settings| {
            settings.definitions_path = "/components/schemas".into();
            settings.meta_schema = None;
        });
        Self {
            schemas: settings.into_generator(),
            defined: Map::from_iter([(NAME.to_owned(), name_schema())]),
            paths: BTreeMap::new(),
            tags: Vec::new(),
        }
    }
}

impl Document {
    /// Begins a group of operations.
    pub fn tag(&mut self, name: &'static str, description: &str) {
        self.tags.push(json!({ "name": name, "description": description }));
    }

    /// Names a schema that is used more than once, and returns a reference to it.
    ///
    /// Generators of clients make up a name for each inline object. For a repeated one, they write
    /// two types, or import one that they have not written.
    pub fn define_schema(&mut self, name: &str, schema: Value) -> Value {
        self.defined.insert(name.to_owned(), schema);
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }

    /// Begins the description of a route; `id` is its name in generated clients.
    pub fn operation(&mut self, route: &'static Route, id: &str, summary: &str) -> Operation<'_> {
        let operation = Operation::new(self, route.method.as_str(), route.pattern, id, summary);
        match route.scopes().is_some_and(Scopes::is_administration) {
            true => operation.administration(),
            false => operation,
        }
    }

    /// Begins the description of a file.
    pub fn file_operation(&mut self, path: &'static str, id: &str, summary: &str) -> Operation<'_> {
        Operation::new(self, "GET", path, id, summary)
    }

    pub fn finish(mut self) -> Value {
        self.schemas.subschema_for::<crate::problem::Document<'_>>();
        let mut schemas = self.schemas.take_definitions(true);
        schemas.values_mut().for_each(constants_to_enum);
        schemas.values_mut().for_each(make_variants_exclusive);
        for (name, schema) in self.defined {
            assert!(!schemas.contains_key(&name), "a type has the name of the schema {name}");
            schemas.insert(name, schema);
        }

        let mut whole = json!({
            "openapi": "3.1.0",
            "info": {
                "title": "Leaderboard",
                "version": env!("CARGO_PKG_VERSION"),
                "license": { "name": "MIT OR Apache-2.0", "identifier": "MIT OR Apache-2.0" },
                "description": shared::INTRODUCTION,
            },
            "servers": [{ "url": "/", "description": "Every node and the balancer" }],
            "tags": self.tags,
            // Not every server requires a key.
            "security": [{}, { "key": [] }],
            "paths": self.paths,
            "components": {
                "schemas": schemas,
                "parameters": shared::parameters(),
                "headers": shared::headers(),
                "securitySchemes": { "key": shared::security_scheme() },
            },
        });
        strip_doc_links(&mut whole);
        whole
    }
}

/// schemars writes an enum with documented variants as a choice of constants, of which generated
/// Python clients accept only the first. The documentation of the variants moves to the enum's.
fn constants_to_enum(schema: &mut Value) {
    let Some(choices) = schema.get("oneOf").and_then(Value::as_array) else { return };
    let words: Option<Vec<_>> = choices.iter().map(|choice| choice["const"].as_str()).collect();
    let Some(words) = words else { return };
    let text = |schema: &Value| schema["description"].as_str().unwrap_or_default().to_owned();
    let variants =
        words.iter().zip(choices).map(|(word, choice)| format!("`{word}`: {}", text(choice)));
    let description: Vec<_> = std::iter::once(text(schema)).chain(variants).collect();
    *schema = json!({ "type": "string", "enum": words, "description": description.join("\n\n") });
}

/// schemars writes an untagged enum as `anyOf`, which openapi-generator merges into one type with
/// the required fields of all variants. Its client then fails to read any of them. No value fits
/// two of our variants, so `oneOf` is true as well.
fn make_variants_exclusive(schema: &mut Value) {
    if let Some(members) = schema.as_object_mut()
        && let Some(variants) = members.remove("anyOf")
    {
        members.insert("oneOf".to_owned(), variants);
    }
}

/// Doc comments link to other types. Here, these links have no target, so only their text stays.
fn strip_doc_links(value: &mut Value) {
    match value {
        Value::String(text) if text.contains("[`") => {
            *text = text.replace("[`", "`").replace("`]", "`");
        }
        Value::Array(items) => items.iter_mut().for_each(strip_doc_links),
        Value::Object(members) => members.values_mut().for_each(strip_doc_links),
        _ => {}
    }
}

/// Refusals that every request can get.
const ALWAYS: &[Code] =
    &[Code::MalformedParameters, Code::UnknownParameter, Code::DuplicateParameter];
