//! Which changes are accepted, and the words for those that are not.

use thalweg_schema::{New, Strictness};

use super::{faults, json, parse, record, schema};

/// The messages about `new`, as the reader or the writer that `role` says.
#[track_caller]
fn check(old: &str, new: &str, role: New) -> Vec<String> {
    let [old, new] =
        [old, new].map(|it| parse(it, &[], Strictness::Lenient).expect("the schema is valid"));
    let (reader, writer) = if role == New::Reader { (new, old) } else { (old, new) };
    faults(&reader, &writer, role).iter().map(ToString::to_string).collect()
}

#[track_caller]
fn accepted(old: &str, new: &str) {
    assert_eq!(check(old, new, New::Reader), [""; 0]);
}

#[track_caller]
fn refused(old: &str, new: &str, role: New, message: &str) {
    assert_eq!(check(old, new, role), [json(message)]);
}

fn point(of: &str) -> String {
    record("Point", &[format!("x:'{of}'")])
}

#[test]
fn only_the_promotions_of_the_specification_are_accepted() {
    let all = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let of = |word| schema(&format!("'{word}'"));
    let pairs = all.iter().flat_map(|old| all.map(|new| (*old, new)));
    let pairs = pairs
        .filter(|&(old, new)| old != new && faults(&of(new), &of(old), New::Reader).is_empty());
    assert_eq!(
        pairs.map(|(old, new)| format!("{old}>{new}")).collect::<Vec<_>>().join(" "),
        "int>long int>float int>double long>float long>double float>double bytes>string string>bytes"
    );
}

#[test]
fn added_field_needs_a_default() {
    let (short, long) = (record("A", &["a:'int'"]), record("A", &["a:'int'", "b:'int'"]));
    accepted(&short, &record("A", &["a:'int'", "b:'int','default':1"]));
    accepted(&long, &short);
    refused(
        &short,
        &long,
        New::Reader,
        "A.b: the old schema lacks this field, and the new schema has no default for it (READER_FIELD_MISSING_DEFAULT_VALUE); give the field a default",
    );
    refused(
        &long,
        &short,
        New::Writer,
        "A.b: the new schema lacks this field, and the old schema has no default for it (READER_FIELD_MISSING_DEFAULT_VALUE); keep the field",
    );
}

#[test]
fn invalid_default_matters_only_where_it_is_needed() {
    let bad = record("A", &["a:'string','default':null"]);
    accepted(&bad, &bad);
    refused(
        &bad,
        &record("A", &[""; 0]),
        New::Writer,
        "A.a: the new schema lacks this field, and the old schema has no valid default for it (READER_FIELD_MISSING_DEFAULT_VALUE); keep the field",
    );
}

#[test]
fn renamed_type_needs_an_alias() {
    let (old, new) = (record("A", &["a:'int'"]), record("n.B", &["a:'int'"]));
    refused(
        &old,
        &new,
        New::Reader,
        "B: the new schema has the name n.B where the old schema has the name A (NAME_MISMATCH); keep the name A, or add the alias '.A'",
    );
    accepted(&old, &new.replace("'fields'", "'aliases':['.A'],'fields'"));
    accepted(&old, &record("B", &["a:'int'"]).replace("'fields'", "'aliases':['A'],'fields'"));
    accepted(&old, &record("moved.A", &["a:'int'"]));
}

#[test]
fn field_must_match_one_old_field_at_most() {
    let new = record("A", &["c:'int','aliases':['a','b','c']"]);
    accepted(&record("A", &["a:'int'"]), &new);
    accepted(&new, &new);
    refused(
        &record("A", &["a:'int'", "b:'int'"]),
        &new,
        New::Reader,
        "A.c: this field of the new schema matches both a and b in the old schema (AMBIGUOUS_FIELD_ALIAS); remove the alias 'b'",
    );
}

#[test]
fn named_type_is_compared_wherever_it_is_defined() {
    let old = record("Line", &[format!("from:{}", point("int")), "to:'Point'".to_owned()]);
    accepted(&old, &record("Line", &[format!("to:{}", point("int")), "from:'Point'".to_owned()]));
    accepted(&old, &record("Line", &[format!("to:{}", point("int"))]));
    let hidden = record(
        "Line",
        &[format!("via:['null',{}],'default':null", point("boolean")), "to:'Point'".to_owned()],
    );
    refused(
        &old,
        &hidden,
        New::Reader,
        "Line.to.x: the new schema has boolean where the old schema has int (TYPE_MISMATCH); keep int",
    );
}

#[test]
fn change_within_a_reference_is_found() {
    let [old, new] = ["long", "int"]
        .map(|of| parse("['null','Point']", &[&point(of)], Strictness::Strict).unwrap());
    assert_eq!(faults(&old, &new, New::Writer), []);
    assert_eq!(faults(&new, &old, New::Reader)[0].path, "Point.x");
}

#[test]
fn decimal_must_keep_its_scale() {
    let decimal = |precision, scale| {
        format!(
            "{{'type':'bytes','logicalType':'decimal','precision':{precision},'scale':{scale}}}"
        )
    };
    accepted(&decimal(5, 2), &decimal(9, 2));
    let message = "the new schema has the scale 3 where the old schema has the scale 2 (DECIMAL_SCALE_MISMATCH); keep the scale 2";
    refused(&decimal(5, 2), &decimal(6, 3), New::Reader, message);
    refused(&decimal(5, 2), &format!("['string',{}]", decimal(6, 3)), New::Reader, message);
}

#[test]
fn enum_loses_symbols_only_with_a_default() {
    let of = |rest| format!("{{'type':'enum','name':'E','symbols':{rest}}}");
    let (many, few) = (of("['A','B','C']"), of("['B']"));
    accepted(&many, &of("['B'],'default':'B'"));
    refused(
        &many,
        &few,
        New::Reader,
        "E: the old schema has A and C, which the enum in the new schema lacks (MISSING_ENUM_SYMBOLS); keep all old symbols, or give the enum a default",
    );
    refused(
        &few,
        &many,
        New::Writer,
        "E: the new schema has A and C, which the enum in the old schema lacks (MISSING_ENUM_SYMBOLS); use only the old symbols",
    );
}

#[test]
fn union_must_keep_its_branches() {
    accepted("'int'", "['null','long']");
    accepted("['int','float']", "'double'");
    refused(
        "['null','int']",
        "'int'",
        New::Reader,
        "the new schema has int where the old schema has a union of null and int (TYPE_MISMATCH); keep a union of null and int",
    );
    refused(
        &format!("['null',{}]", point("int")),
        "['null']",
        New::Reader,
        "the old schema allows record Point, which the union in the new schema lacks (MISSING_UNION_BRANCH); add record Point to the union",
    );
    refused(
        "['null']",
        "['null','int']",
        New::Writer,
        "the new schema allows int, which the union in the old schema lacks (MISSING_UNION_BRANCH); use only the types of the old union",
    );
}

#[test]
fn path_leads_through_arrays_maps_and_unions() {
    let of = |size| {
        record(
            "A",
            &[format!(
                "a:{{'type':'array','items':{{'type':'map','values':['null',{{'type':'fixed','name':'F','size':{size}}}]}}}}"
            )],
        )
    };
    refused(
        &of(4),
        &of(8),
        New::Writer,
        "A.a[]{}: the new schema has the size 8 where the old schema has the size 4 (FIXED_SIZE_MISMATCH); keep the size 4",
    );
}

#[test]
fn recursive_type_is_reported_once() {
    let list = |of| record("List", &["next:['null','List']".to_owned(), format!("value:'{of}'")]);
    accepted(&list("int"), &list("long"));
    refused(
        &list("long"),
        &list("int"),
        New::Reader,
        "List.value: the new schema has int where the old schema has long (TYPE_MISMATCH); keep long",
    );
}

#[test]
fn pair_that_leans_on_a_failed_one_fails_too() {
    // `Inner` seems fine while `bad.Node` is being compared. Then that fails, and `good.Node` saves only the first field.
    let node = |name, of| {
        record(
            name,
            &[
                format!("inner:{}", record("n.Inner", &[format!("back:['null','{name}']")])),
                format!("value:'{of}'"),
            ],
        )
    };
    let old = record(
        "Top",
        &[format!("first:{}", node("old.Node", "long")), "second:'n.Inner'".to_owned()],
    );
    let first = format!("first:[{},{}]", node("bad.Node", "int"), record("good.Node", &[""; 0]));
    let new = record("Top", &[first, "second:'n.Inner'".to_owned()]);
    refused(
        &old,
        &new,
        New::Reader,
        "Top.second.back.value: the new schema has int where the old schema has long (TYPE_MISMATCH); keep long",
    );
}
